//! `fizz token create`, `ls` and `revoke`: tokens with which nodes join the cluster.

use clap::{Args, Subcommand};
use fizz_model::{Millis, WallTime};
use fizz_wire::{CreateToken, Token};

use crate::{
    error::CliError,
    invocation::Invocation,
    output::{
        Listing,
        format::{ago, now, parse_duration, relative_time},
        table::columns,
    },
};

/// `fizz token`.
#[derive(Debug, Subcommand)]
pub(crate) enum TokenCommand {
    /// Create a join token and print it
    Create(CreateArgs),
    /// List tokens
    #[command(visible_alias = "list")]
    Ls(LsArgs),
    /// Revoke tokens
    #[command(visible_alias = "rm")]
    Revoke(RevokeArgs),
}

/// `fizz token create`.
#[derive(Args, Debug)]
pub(crate) struct CreateArgs {
    /// How long the token is valid, such as 30m, 12h or 7d
    #[arg(long, value_name = "SPAN", default_value = "1h", value_parser = parse_lifetime)]
    pub(crate) ttl: Millis,
    /// How many nodes can join with the token; 0 means unlimited
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub(crate) uses: u16,
}

/// `fizz token ls`.
#[derive(Args, Debug)]
pub(crate) struct LsArgs {
    /// Only display IDs
    #[arg(short, long)]
    pub(crate) quiet: bool,
    #[command(flatten)]
    pub(crate) listing: Listing,
}

/// `fizz token revoke`.
#[derive(Args, Debug)]
pub(crate) struct RevokeArgs {
    /// Token IDs, as shown by `fizz token ls`
    #[arg(required = true, value_name = "ID")]
    pub(crate) ids: Vec<String>,
}

/// Parses the lifetime of a token, which must be longer than zero.
pub(crate) fn parse_lifetime(text: &str) -> Result<Millis, String> {
    parse_duration(text)
        .filter(|millis| millis.0 > 0)
        .ok_or_else(|| format!("invalid duration `{text}`: use a value such as 30m, 12h or 7d"))
}

/// `fizz token`.
pub(crate) async fn token(invocation: &Invocation, command: TokenCommand) -> Result<(), CliError> {
    match command {
        TokenCommand::Create(args) => create(invocation, &args).await,
        TokenCommand::Ls(args) => ls(invocation, &args).await,
        TokenCommand::Revoke(args) => revoke(invocation, &args).await,
    }
}

/// Prints the token and nothing else, for `fizz join ADDRESS -`.
async fn create(invocation: &Invocation, args: &CreateArgs) -> Result<(), CliError> {
    let request = CreateToken { ttl_ms: args.ttl.0, uses: args.uses };
    let created = invocation.client.create_join_token(&request).await?;
    invocation.output.line(&created.token)
}

async fn ls(invocation: &Invocation, args: &LsArgs) -> Result<(), CliError> {
    let tokens = invocation.client.join_tokens().await?;
    let output = &invocation.output;
    if args.quiet {
        for token in &tokens {
            output.line(&token.id)?;
        }
        return Ok(());
    }
    output.listing(args.listing.format, &tokens, || tokens_table(&tokens, now()))
}

fn tokens_table(tokens: &[Token], now: WallTime) -> String {
    let rows = tokens.iter().map(|token| {
        let uses = if token.uses == 0 { "any".to_owned() } else { token.uses.to_string() };
        let creator =
            if token.by_name.is_empty() { token.by.clone() } else { token.by_name.clone() };
        [
            token.id.clone(),
            token.state.to_string(),
            format!("{} of {uses}", token.used),
            ago(now, token.created_ms),
            relative_time(now, token.expires_ms),
            creator,
        ]
    });
    columns(["ID", "STATE", "USED", "CREATED", "EXPIRES", "BY"], rows)
}

/// Revokes all tokens that can be revoked, and fails if one cannot.
async fn revoke(invocation: &Invocation, args: &RevokeArgs) -> Result<(), CliError> {
    invocation
        .remove_each(&args.ids, async |id: &str| {
            invocation.perform(invocation.client.revoke_join_token(id)).await
        })
        .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tokens_lifetime_is_a_duration() {
        assert_eq!(parse_lifetime("90m"), Ok(Millis(5_400_000)));
        assert_eq!(parse_lifetime("7d"), Ok(Millis(604_800_000)));
        for invalid in ["", "0s", "soon", "1"] {
            assert!(parse_lifetime(invalid).unwrap_err().contains("such as 30m"), "{invalid}");
        }
    }

    fn token(state: &str, uses: u16, used: u32, expires_ms: u64) -> Token {
        Token {
            id: "00ff".into(),
            state: state.into(),
            created_ms: 0,
            by: "n".into(),
            by_name: "a".into(),
            expires_ms,
            uses,
            used,
        }
    }

    #[test]
    fn tokens_are_listed_with_their_uses_and_their_expiry() {
        let tokens = [token("good", 0, 3, 3_600_000), token("expired", 1, 0, 60_000)];
        let expected = "\
ID     STATE     USED       CREATED         EXPIRES         BY
00ff   good      3 of any   2 minutes ago   in 58 minutes   a
00ff   expired   0 of 1     2 minutes ago   1 minute ago    a";
        let expected = expected.replace("1 minute ago ", "About a minute ago ");
        let table = tokens_table(&tokens, WallTime(120_000));
        let words =
            |text: &str| -> Vec<String> { text.split_whitespace().map(str::to_owned).collect() };
        assert_eq!(words(&table), words(&expected));
    }
}
