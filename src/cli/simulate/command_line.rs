//! Keeps the command line of this run, so that a report can print it again with a changed flag.

use noderotation_core::api::safe_text::shell_word;

#[derive(Debug, Clone, Default)]
pub(crate) struct CommandLine {
    /// The arguments, without the program name.
    pub arguments: Vec<String>,
    /// The file to which the repeated command sends its standard output.
    pub redirect: Option<&'static str>,
}

impl CommandLine {
    /// Returns the arguments with which this process was started.
    pub(crate) fn of_this_process() -> Self {
        Self { arguments: std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned()).collect(), redirect: None }
    }

    /// Returns the command as shell text, with all values of the long flag `flag` replaced by `values`.
    pub(crate) fn with_flag(&self, flag: &str, values: &[String]) -> String {
        let mut words = vec!["noderotation"];
        let mut arguments = self.arguments.iter();
        while let Some(word) = arguments.next() {
            match word.strip_prefix(flag) {
                Some("") => drop(arguments.next()),
                Some(rest) if rest.starts_with('=') => {}
                _ => words.push(word),
            }
        }
        words.extend(values.iter().flat_map(|value| [flag, value]));
        let redirect = self.redirect.map(|file| format!(" >{file}")).unwrap_or_default();
        shell_words(words) + &redirect
    }
}

/// Quotes each word for a shell, and joins them.
pub(crate) fn shell_words<'a>(words: impl IntoIterator<Item = &'a str>) -> String {
    Vec::from_iter(words.into_iter().map(shell_word)).join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flag_is_replaced_in_both_of_its_forms_and_a_longer_flag_stays() {
        let arguments = ["init", "--from", "a", "--from-cluster", "--from=b", "-f", "my dump"].map(String::from).into();
        let command = CommandLine { arguments, redirect: Some("out") };
        assert_eq!(command.with_flag("--from", &["c d".into()]), "noderotation init --from-cluster -f 'my dump' --from 'c d' >out");
    }
}
