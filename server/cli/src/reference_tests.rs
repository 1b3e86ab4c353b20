//! Generates `docs/reference/cli.md` from the definitions that `--help` prints.

use clap::{Arg, Command, CommandFactory as _};
use tollgate_testing::generated::assert_current;
use tollgate_testing::markdown::Page;

use super::Cli;

/// An option that this many commands share is described only once.
const COMMON_FROM: usize = 5;

/// Every visible command, parents first.
fn commands(command: &Command) -> Vec<&Command> {
    let children = command.get_subcommands().filter(|child| !child.is_hide_set());
    std::iter::once(command).chain(children.flat_map(commands)).collect()
}

/// One argument or option.
#[derive(PartialEq, Eq)]
struct Parameter {
    name: String,
    /// The first paragraph of its help, with its default.
    summary: String,
    notes: String,
}

impl Parameter {
    fn of(command: &Command) -> impl Iterator<Item = Self> {
        let is_listed = |arg: &&Arg| {
            !arg.is_hide_set() && !["help", "version"].contains(&arg.get_id().as_str())
        };
        command.get_arguments().filter(is_listed).map(Self::new)
    }

    fn new(arg: &Arg) -> Self {
        let short = arg.get_short().map(|short| format!("-{short}, ")).unwrap_or_default();
        let help = arg.get_long_help().or(arg.get_help()).map(ToString::to_string);
        let help = help.unwrap_or_default();
        let (summary, notes) = help.split_once("\n\n").unwrap_or((&help, ""));
        let default = arg.get_default_values().first().filter(|value| !value.is_empty());
        let default = default.filter(|_| arg.get_action().takes_values());
        let default = default.map(|value| format!(" [default: `{}`]", value.display()));
        let summary = summary.to_owned() + &default.unwrap_or_default();
        Self { name: format!("`{short}{arg}`"), summary, notes: notes.to_owned() }
    }
}

fn write_parameters(page: &mut Page, parameters: &[&Parameter]) {
    let rows = parameters.iter().map(|one| [one.name.clone(), one.summary.clone()]);
    page.table(["argument", "meaning"], rows);
    for one in parameters.iter().filter(|one| !one.notes.is_empty()) {
        page.block(&format!("**{}**: {}", one.name, one.notes));
    }
}

/// Prose stays prose; indented lines become a code block.
fn write_help(page: &mut Page, help: &str) {
    let lines: Vec<_> = help.lines().collect();
    let is_indented = |line: &str| line.starts_with(' ');
    let is_same_block = |a: &&str, b: &&str| !b.is_empty() && is_indented(a) == is_indented(b);
    for block in lines.chunk_by(is_same_block) {
        if is_indented(block[0]) {
            let lines = block.iter().map(|line| line.strip_prefix("  ").unwrap_or(line));
            page.block(&format!("```text\n{}\n```", lines.collect::<Vec<_>>().join("\n")));
        } else {
            page.block(block.join(" ").trim());
        }
    }
}

fn name(command: &Command) -> &str {
    command.get_bin_name().unwrap_or(command.get_name())
}

fn about(command: &Command) -> String {
    command.get_about().map(ToString::to_string).unwrap_or_default()
}

fn write_command(page: &mut Page, command: &Command, common: &[&Parameter]) {
    let level = if name(command).split(' ').count() > 2 { "###" } else { "##" };
    page.block(&format!("{level} `{}`", name(command)));
    page.block(&format!("{}.", about(command)));
    let usage = command.clone().render_usage().to_string();
    page.block(&format!("```text\n{usage}\n```"));
    let children = command.get_subcommands().map(|child| {
        let link = format!("[`{}`](#{})", child.get_name(), name(child).replace(' ', "-"));
        [link, about(child)]
    });
    page.table(["command", "purpose"], children);
    let parameters: Vec<_> = Parameter::of(command).collect();
    let (shared, own): (Vec<_>, Vec<_>) = parameters.iter().partition(|one| common.contains(one));
    write_parameters(page, &own);
    if !shared.is_empty() {
        let names: Vec<_> = shared.iter().map(|one| one.name.as_str()).collect();
        page.block(&format!("[Common options](#common-options): {}.", names.join(", ")));
    }
    write_help(page, &command.get_after_help().map(ToString::to_string).unwrap_or_default());
}

#[test]
fn generated_file_is_current() {
    let mut root = Cli::command().disable_help_subcommand(true).term_width(0);
    // Gives every command its whole name.
    root.build();
    let commands = commands(&root);
    let all: Vec<_> = commands.iter().copied().flat_map(Parameter::of).collect();
    let mut common = Vec::<&Parameter>::new();
    for one in all.iter().filter(|one| one.name.starts_with("`-")) {
        let is_listed = common.iter().any(|listed| listed.name == one.name);
        if !is_listed && all.iter().filter(|other| *other == one).count() >= COMMON_FROM {
            common.push(one);
        }
    }
    let mut page = Page::new("Commands", "the texts that `--help` and `tollgate man` print");
    for command in commands {
        write_command(&mut page, command, &common);
    }
    page.block("## Common options");
    write_parameters(&mut page, &common);
    assert_current("docs/reference/cli.md", page.text());
}
