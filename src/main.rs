//! The `noderotation` binary: parses the command line, runs the command, and returns its exit code.

use noderotation::cli::Cli;

/// A pass allocates and frees thousands of objects. The C libraries' allocators are slower at that, musl's by several
/// times.
#[cfg(feature = "cluster")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    Cli::parse_arguments().execute().into()
}
