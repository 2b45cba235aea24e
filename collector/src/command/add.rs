//! `quorate-collector add`: each kind has its own options, and its own file.

use super::{key, member, operator, receiver, token};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum AddCommand {
    Token(token::AddToken),
    Operator(operator::AddOperator),
    Key(key::AddKey),
    Member(member::AddMember),
    Receiver(receiver::add::Args),
}

pub(crate) fn run(command: &AddCommand) -> anyhow::Result<()> {
    match command {
        AddCommand::Token(args) => token::add(args),
        AddCommand::Operator(args) => operator::add(args),
        AddCommand::Key(args) => key::add(args),
        AddCommand::Member(args) => member::add(args),
        AddCommand::Receiver(args) => receiver::add::run(args),
    }
}
