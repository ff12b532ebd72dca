//! `kafka-delegation-tokens`: creates, renews, expires and describes delegation tokens.

use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;

use base64::engine::general_purpose::STANDARD;
use base64::{DecodeError, Engine as _};
use bytes::Bytes;
use ottla_cli::args::jopt::{ParsedOptions, Parser};
use ottla_cli::runtime::{self, Out, Stop, ToolException};
use ottla_client::{Cluster, exception};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::create_delegation_token_request::CreatableRenewers;
use ottla_protocol::messages::describe_delegation_token_request::DescribeDelegationTokenOwner;
use ottla_protocol::messages::describe_delegation_token_response::DescribedDelegationToken;
use ottla_protocol::messages::{
    CreateDelegationTokenRequest, DescribeDelegationTokenRequest, ExpireDelegationTokenRequest,
    RenewDelegationTokenRequest,
};
use time::{OffsetDateTime, UtcOffset};

use crate::acls::types::principal;
use crate::consumer_groups::executed;

const ABOUT: &str = "This tool helps to create, renew, expire, or describe delegation tokens.";
const ACTIONS: [&str; 4] = ["create", "renew", "expire", "describe"];

/// Runs the tool.
pub fn run(args: &[OsString]) -> ExitCode {
    runtime::tool("kafka-delegation-tokens", args, delegation_tokens)
}

options! {
    OPTIONS

    Text "--bootstrap-server" <>, "REQUIRED: server(s) to use for bootstrapping.";
    Text "--command-config" <>,
        "REQUIRED: A property file containing configs to be passed to Admin Client. Token management \
        operations are allowed in secure mode only. This config file is used to pass security related \
        configs.";
    Flag "--create",
        "Create a new delegation token. Use --renewer-principal option to pass renewer principals.";
    Flag "--renew", "Renew delegation token. Use --renew-time-period option to set renew time period.";
    Flag "--expire", "Expire delegation token. Use --expiry-time-period option to expire the token.";
    Flag "--describe",
        "Describe delegation tokens for the given principals. Use --owner-principal to pass owner/renewer \
        principals. If --owner-principal option is not supplied, all the user-owned tokens and tokens where \
        the user has Describe permissions will be returned.";
    Text "--owner-principal" [], "owner is a Kafka principal. They should be in principalType:name format.";
    Text "--renewer-principal" [],
        "renewer is a Kafka principal. They should be in principalType:name format.";
    Long "--max-life-time-period" [],
        "Max life period for the token in milliseconds. If the value is -1, then token max life time will \
        default to the server side config value of (delegation.token.max.lifetime.ms).";
    Long "--renew-time-period" [],
        "Renew time period in milliseconds. If the value is -1, then the renew time period will default to \
        the server side config value of (delegation.token.expiry.time.ms).";
    Long "--expiry-time-period" [],
        "Expiry time period in milliseconds. If the value is -1, then the token will get invalidated \
        immediately.";
    Text "--hmac" [], "HMAC of the delegation token";
}

pub(crate) fn parser() -> Parser {
    Parser::of(&[OPTIONS])
}

fn check(p: &Parser, opts: &ParsedOptions) -> Result<(), Stop> {
    if ACTIONS.iter().filter(|action| opts.has(action)).count() != 1 {
        return Err(
            p.usage("Command must include exactly one action: --create, --renew, --expire or --describe")
        );
    }
    p.check_required(opts, &["bootstrap-server", "command-config"])?;
    for (action, required, invalid) in [
        ("create", &["max-life-time-period"][..], &["hmac", "renew-time-period", "expiry-time-period"][..]),
        (
            "renew",
            &["hmac", "renew-time-period"],
            &["renewer-principal", "max-life-time-period", "expiry-time-period", "owner-principal"],
        ),
        (
            "expire",
            &["hmac", "expiry-time-period"],
            &["renew", "max-life-time-period", "renew-time-period", "owner-principal"],
        ),
        ("describe", &[], &["renew-time-period", "max-life-time-period", "hmac", "expiry-time-period"]),
    ] {
        if opts.has(action) {
            p.check_required(opts, required)?;
            p.check_invalid(opts, action, invalid)?;
        }
    }
    // These options take an optional value, but the actions need one. Kafka's tool throws a
    // NullPointerException instead.
    for option in ["max-life-time-period", "renew-time-period", "expiry-time-period", "hmac"] {
        if opts.has(option) && !opts.has_argument(option) {
            return Err(Stop::error(format!("Option {option} requires an argument")));
        }
    }
    Ok(())
}

fn delegation_tokens(args: &[String], out: &mut Out) -> Result<(), Stop> {
    let mut p = parser();
    // Kafka's tool does not catch joptsimple's exceptions, so only their message is printed.
    let opts = p
        .parse(args)
        .map_err(|parse_error| Stop::error(parse_error.message()).and_err(parse_error.more()))?;
    p.help_or_version(&opts, ABOUT, out)?;
    check(&p, &opts)?;
    let properties = runtime::properties(opts.value("command-config"))?;
    let server = opts.value("bootstrap-server").unwrap_or_default();
    let owners = principals(&opts, "owner-principal")?;
    let renewers = principals(&opts, "renewer-principal")?;
    runtime::block_on(async {
        let to_stop = |exception: ToolException| Stop::error(&exception.message).and_err(exception.causes);
        let connect = async |call| {
            runtime::open(server, &properties)
                .await
                .map_err(|exception| to_stop(executed(exception.calling(call))))
        };
        // Like Kafka's tool, announce the operation before sending it.
        let period = |name: &str| opts.long(name).unwrap_or_default();
        let hmac = opts.value("hmac").unwrap_or_default();
        if opts.has("create") {
            let longest = period("max-life-time-period");
            let list = runtime::java_list(renewers.iter().map(|(kind, name)| format!("{kind}:{name}")));
            writeln!(
                out,
                "Calling create token operation with renewers :{list} , max-life-time-period :{longest}"
            )?;
            let cluster = connect("createDelegationToken").await?;
            create(&cluster, &owners, renewers, longest, out).await.map_err(to_stop)
        } else if opts.has("renew") {
            let period = period("renew-time-period");
            writeln!(out, "Calling renew token operation with hmac :{hmac} , renew-time-period :{period}")?;
            let request = RenewDelegationTokenRequest { hmac: decoded(hmac)?, renew_period_ms: period };
            let cluster = connect("renewDelegationToken").await?;
            let response = cluster.any(&request).await.map_err(|error| to_stop(executed(error.into())))?;
            ToolException::of_item(response.error_code, None)
                .map_err(|exception| to_stop(explained(exception)))?;
            let at = date(response.expiry_timestamp_ms);
            write!(out, "Completed renew operation. New expiry date : {at}")?;
            Ok(())
        } else if opts.has("expire") {
            let period = period("expiry-time-period");
            writeln!(out, "Calling expire token operation with hmac :{hmac} , expire-time-period :{period}")?;
            let request =
                ExpireDelegationTokenRequest { hmac: decoded(hmac)?, expiry_time_period_ms: period };
            let cluster = connect("expireDelegationToken").await?;
            let response = cluster.any(&request).await.map_err(|error| to_stop(executed(error.into())))?;
            ToolException::of_item(response.error_code, None)
                .map_err(|exception| to_stop(explained(exception)))?;
            let at = date(response.expiry_timestamp_ms);
            write!(out, "Completed expire operation. New expiry date : {at}")?;
            Ok(())
        } else {
            if owners.is_empty() {
                writeln!(out, "Calling describe token operation for current user.")?;
            } else {
                let list = runtime::java_list(owners.iter().map(|(kind, name)| format!("{kind}:{name}")));
                writeln!(out, "Calling describe token operation for owners: {list}")?;
            }
            let cluster = connect("describeDelegationToken").await?;
            describe(&cluster, owners, out).await.map_err(to_stop)
        }
    })
}

/// Wraps the exception of a rejected request, adding the likely cause.
fn explained(exception: ToolException) -> ToolException {
    let plain = exception.class == exception::class(ErrorCode::DelegationTokenRequestNotAllowed);
    let exception = executed(exception);
    if plain {
        return exception.caused(
            "    cause: token requests need a connection that is authenticated, and not with a delegation token\n    next: if the cluster has SASL, set security.protocol and a user's sasl.* in the --command-config file",
        );
    }
    exception
}

fn principals(opts: &ParsedOptions, option: &str) -> Result<Vec<(String, String)>, Stop> {
    let parse = |text: &str| {
        principal(text.trim()).map_err(|exception| Stop::error(exception.message).and_err(exception.causes))
    };
    opts.values(option).into_iter().map(parse).collect()
}

fn decoded(hmac: &str) -> Result<Bytes, Stop> {
    STANDARD.decode(hmac).map(Bytes::from).map_err(|error| {
        let message = match error {
            // A single character cannot encode a byte, whichever it is.
            _ if hmac.len() == 1 => "Input byte[] should at least have 2 bytes for base64 bytes".to_owned(),
            DecodeError::InvalidByte(_, byte) => format!("Illegal base64 character {byte:x}"),
            other => other.to_string(),
        };
        Stop::error(message).and_err("    next: --hmac takes the HMAC that --create printed")
    })
}

async fn create(
    cluster: &Cluster,
    owners: &[(String, String)],
    renewers: Vec<(String, String)>,
    longest_ms: i64,
    out: &mut Out,
) -> Result<(), ToolException> {
    let renewers: Vec<CreatableRenewers> = renewers
        .into_iter()
        .map(|(principal_type, principal_name)| CreatableRenewers { principal_type, principal_name })
        .collect();
    let (owner_type, owner) = owners.first().cloned().unzip();
    let request = CreateDelegationTokenRequest {
        owner_principal_type: owner_type,
        owner_principal_name: owner,
        renewers: renewers.clone(),
        max_lifetime_ms: longest_ms,
    };
    let response = cluster.any(&request).await.map_err(|error| executed(error.into()))?;
    ToolException::of_item(response.error_code, None).map_err(explained)?;
    let token = Token {
        id: response.token_id,
        hmac: STANDARD.encode(&response.hmac),
        owner: format!("{}:{}", response.principal_type, response.principal_name),
        requester: format!(
            "{}:{}",
            response.token_requester_principal_type, response.token_requester_principal_name
        ),
        renewers: runtime::java_list(
            renewers.iter().map(|it| format!("{}:{}", it.principal_type, it.principal_name)),
        ),
        times: [response.issue_timestamp_ms, response.expiry_timestamp_ms, response.max_timestamp_ms],
    };
    let text = format!(
        "Created delegation token with tokenId : {}\n{}",
        token.id,
        table(std::slice::from_ref(&token))
    );
    write!(out, "{text}").map_err(|error| ToolException::new("java.io.IOException", error.to_string()))
}

async fn describe(
    cluster: &Cluster,
    owners: Vec<(String, String)>,
    out: &mut Out,
) -> Result<(), ToolException> {
    let owners: Vec<DescribeDelegationTokenOwner> = owners
        .into_iter()
        .map(|(principal_type, principal_name)| DescribeDelegationTokenOwner {
            principal_type,
            principal_name,
        })
        .collect();
    // A null list selects all visible tokens, as the help says. Kafka's tool sends an empty list and so gets
    // none.
    let request = DescribeDelegationTokenRequest { owners: (!owners.is_empty()).then_some(owners) };
    let response = cluster.any(&request).await.map_err(|error| executed(error.into()))?;
    ToolException::of_item(response.error_code, None).map_err(explained)?;
    let tokens: Vec<Token> = response.tokens.into_iter().map(Token::from).collect();
    let text = format!("Total number of tokens : {}{}", tokens.len(), table(&tokens));
    write!(out, "{text}").map_err(|error| ToolException::new("java.io.IOException", error.to_string()))
}

#[derive(Debug, Clone)]
struct Token {
    id: String,
    hmac: String,
    owner: String,
    requester: String,
    renewers: String,
    /// The issue, expiry and maximum timestamps, in milliseconds since the epoch.
    times: [i64; 3],
}

impl From<DescribedDelegationToken> for Token {
    fn from(token: DescribedDelegationToken) -> Token {
        let renewers = token.renewers.iter();
        Token {
            id: token.token_id,
            hmac: STANDARD.encode(&token.hmac),
            owner: format!("{}:{}", token.principal_type, token.principal_name),
            requester: format!(
                "{}:{}",
                token.token_requester_principal_type, token.token_requester_principal_name
            ),
            renewers: runtime::java_list(
                renewers.map(|it| format!("{}:{}", it.principal_type, it.principal_name)),
            ),
            times: [token.issue_timestamp, token.expiry_timestamp, token.max_timestamp],
        }
    }
}

/// Formats the token table, with an empty line before each row.
fn table(tokens: &[Token]) -> String {
    let mut text = String::new();
    let mut line = |cells: [&str; 8]| {
        text.push('\n');
        let widths = [15, 30, 15, 15, 25, 15, 15, 15];
        for (at, (cell, width)) in cells.iter().zip(widths).enumerate() {
            if at > 0 {
                text.push(' ');
            }
            crate::consumer_groups::layout::pad(&mut text, cell, width);
        }
        text.push('\n');
    };
    line(["TOKENID", "HMAC", "OWNER", "REQUESTER", "RENEWERS", "ISSUEDATE", "EXPIRYDATE", "MAXDATE"]);
    for token in tokens {
        let [issued, expires, longest] = token.times.map(date);
        line([
            &token.id,
            &token.hmac,
            &token.owner,
            &token.requester,
            &token.renewers,
            &issued,
            &expires,
            &longest,
        ]);
    }
    text
}

/// Formats a timestamp as `yyyy-MM-dd'T'HH:mm` in the local time zone.
fn date(timestamp_ms: i64) -> String {
    let at = OffsetDateTime::from_unix_timestamp(timestamp_ms.div_euclid(1000))
        .unwrap_or(OffsetDateTime::UNIX_EPOCH);
    let at = at.to_offset(UtcOffset::local_offset_at(at).unwrap_or(UtcOffset::UTC));
    format!(
        "{:04}-{:02}-{:02}T{:02}:{:02}",
        at.year(),
        u8::from(at.month()),
        at.day(),
        at.hour(),
        at.minute()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn usage_error(line: &str) -> String {
        let args: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let stop = delegation_tokens(&args, &mut Out::new_for_test()).expect_err("refused");
        assert_eq!(stop.code, 1, "{line}");
        stop.err.lines().next().unwrap_or_default().to_owned()
    }

    #[test]
    fn invalid_option_combinations_match_kafka() {
        let one = "Command must include exactly one action: --create, --renew, --expire or --describe";
        assert_eq!(usage_error("--bootstrap-server h:1"), one);
        assert_eq!(usage_error("--create --describe"), one);
        assert_eq!(
            usage_error("--create --bootstrap-server h:1"),
            "Missing required argument \"[command-config]\""
        );
        let begin = "--bootstrap-server h:1 --command-config f";
        assert_eq!(
            usage_error(&format!("{begin} --create")),
            "Missing required argument \"[max-life-time-period]\""
        );
        assert_eq!(
            usage_error(&format!("{begin} --describe --hmac x")),
            "Option \"[describe]\" can't be used with option \"[hmac]\""
        );
        assert_eq!(
            usage_error(&format!("{begin} --create --max-life-time-period x")),
            "Option max-life-time-period requires an argument"
        );
        assert_eq!(usage_error("--nonsense"), "nonsense is not a recognized option");
    }

    #[test]
    fn tokens_are_a_table_with_empty_lines() {
        let token = Token {
            id: "id".into(),
            hmac: "aG0=".into(),
            owner: "User:o".into(),
            requester: "User:r".into(),
            renewers: "[User:x]".into(),
            times: [0, 60_000, 120_000],
        };
        let text = table(&[token]);
        let lines: Vec<&str> = text.split('\n').collect();
        assert_eq!(
            lines[1],
            "TOKENID         HMAC                           OWNER           REQUESTER       RENEWERS                  ISSUEDATE       EXPIRYDATE      MAXDATE        "
        );
        assert!(lines[0].is_empty() && lines[2].is_empty());
        assert!(lines[3].starts_with(
            "id              aG0=                           User:o          User:r          [User:x] "
        ));
        assert_eq!(date(0).len(), "1970-01-01T00:00".len());
    }
}
