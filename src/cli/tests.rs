use super::*;

#[cfg(feature = "cluster")]
mod agreement;

#[test]
fn the_command_line_is_consistent() {
    Cli::command().debug_assert();
}

#[test]
fn help_breaks_no_example_command_at_80_columns() {
    let program = Cli::command();
    let mut broken = Vec::new();
    for command in program.get_subcommands().chain([&program]) {
        let help = command.clone().term_width(80).render_long_help().to_string();
        let epilog = command.get_after_long_help().or(command.get_after_help()).map(ToString::to_string).unwrap_or_default();
        let examples = epilog.lines().skip_while(|line| *line != "Examples:").filter(|line| line.starts_with(' '));
        broken.extend(examples.filter(|example| help.lines().all(|line| line != *example)).map(str::to_owned));
    }
    assert!(broken.is_empty(), "shorten these lines, or continue them after a backslash: {broken:#?}");
}
