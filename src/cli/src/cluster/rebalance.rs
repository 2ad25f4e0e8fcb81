//! `fizz rebalance`: moves replicas to nodes that joined later, until each node has its fair share of them.

use clap::Args;
use fizz_wire::{Move, Rebalance};

use crate::{
    error::CliError,
    invocation::Invocation,
    output::{ListFormat, Listing},
};

/// `fizz rebalance`.
#[derive(Args, Debug)]
pub(crate) struct RebalanceArgs {
    #[command(flatten)]
    pub(crate) listing: Listing,
}

/// `fizz rebalance`.
pub(crate) async fn rebalance(
    invocation: &Invocation,
    args: RebalanceArgs,
) -> Result<(), CliError> {
    let request = Rebalance { dry_run: invocation.is_dry_run() };
    let moves = invocation.client.rebalance(&request).await?;
    let output = &invocation.output;
    if args.listing.format == ListFormat::Json {
        return output.json(&moves);
    }
    if moves.is_empty() {
        output.note("Nothing to move: no move would improve the balance.");
        return Ok(());
    }
    for replica_move in &moves {
        output.line(&move_text(replica_move))?;
    }
    if !invocation.is_dry_run() {
        output.note("Replicas move one at a time; `fizz ps` shows the progress.");
    }
    Ok(())
}

/// A move as text, like `shop-web-2 a -> b`. `slot` is the replica number.
fn move_text(replica_move: &Move) -> String {
    format!(
        "{}-{}-{} {} -> {}",
        replica_move.project,
        replica_move.service,
        replica_move.slot,
        replica_move.from_name,
        replica_move.to_name
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_move_has_its_replica_and_both_nodes() {
        let replica_move = Move {
            project: "shop".into(),
            service: "web".into(),
            slot: 3,
            from: "a".into(),
            from_name: "one".into(),
            to: "b".into(),
            to_name: "two".into(),
        };
        assert_eq!(move_text(&replica_move), "shop-web-3 one -> two");
    }
}
