//! The options of `kafka-acls` and their validation.

use ottla_cli::args::jopt::{ParsedOptions, Parser};
use ottla_cli::runtime::{Out, Stop};

use super::types::Operation;

const ABOUT: &str = "This tool helps to manage acls on kafka.";
const SERVERS: &str = "A list of host/port pairs to use for establishing the connection to the Kafka cluster. This list should be in the form host1:port1,host2:port2,... This config is required for acl management using admin client API.";

options! {
    OPTIONS

    Text "--bootstrap-server" <"server to connect to">, SERVERS;
    Text "--bootstrap-controller" <"controller to connect to">, SERVERS;
    Text "--command-config" ["command-config"],
        "A property file containing configs to be passed to Admin Client.";
    Text "--topic" <"topic">,
        "topic to which ACLs should be added or removed. A value of '*' indicates ACL should apply to all \
        topics.";
    Flag "--cluster", "Add/Remove cluster ACLs.";
    Text "--group" <"group">,
        "Consumer Group to which the ACLs should be added or removed. A value of '*' indicates the ACLs \
        should apply to all groups.";
    Text "--transactional-id" <"transactional-id">,
        "The transactionalId to which ACLs should be added or removed. A value of '*' indicates the ACLs \
        should apply to all transactionalIds.";
    Flag "--idempotent",
        "Enable idempotence for the producer. This should be used in combination with the --producer option. \
        Note that idempotence is enabled automatically if the producer is authorized to a particular \
        transactional-id.";
    Text "--delegation-token" <"delegation-token">,
        "Delegation token to which ACLs should be added or removed. A value of '*' indicates ACL should \
        apply to all tokens.";
    Text "--resource-pattern-type" <>.class("ANY|MATCH|LITERAL|PREFIXED") = "LITERAL",
        "The type of the resource pattern or pattern filter. When adding acls, this should be a specific \
        pattern type, e.g. 'literal' or 'prefixed'. When listing or removing acls, a specific pattern type \
        can be used to list or remove acls from specific resource patterns, or use the filter values of \
        'any' or 'match', where 'any' will match any pattern type, but will match the resource name exactly, \
        where as 'match' will perform pattern matching to list or remove all acls that affect the supplied \
        resource(s). WARNING: 'match', when used in combination with the '--remove' switch, should be used \
        with care.";
    Flag "--add", "Indicates you are trying to add ACLs.";
    Flag "--remove", "Indicates you are trying to remove ACLs.";
    Flag "--list",
        "List ACLs for the specified resource, use --topic <topic> or --group <group> or --cluster to \
        specify a resource.";
    Text "--operation" <> = "All", {operations};
    Text "--allow-principal" <"allow-principal">,
        "principal is in principalType:name format. Note that principalType must be supported by the \
        Authorizer being used. For example, User:'*' is the wild card indicating all users.";
    Text "--deny-principal" <"deny-principal">,
        "principal is in principalType:name format. By default anyone not added through --allow-principal is \
        denied access. You only need to use this option as negation to already allowed set. Note that \
        principalType must be supported by the Authorizer being used. For example if you wanted to allow \
        access to all users in the system but not test-user you can define an ACL that allows access to \
        User:'*' and specify --deny-principal=User:test@EXAMPLE.COM. AND PLEASE REMEMBER DENY RULES TAKES \
        PRECEDENCE OVER ALLOW RULES.";
    Text "--principal" ["principal"],
        "List ACLs for the specified principal. principal is in principalType:name format. Note that \
        principalType must be supported by the Authorizer being used. Multiple --principal option can be \
        passed.";
    Text "--allow-host" <"allow-host">,
        "Host from which principals listed in --allow-principal will have access. If you have specified \
        --allow-principal then the default for this option will be set to '*' which allows access from all \
        hosts.";
    Text "--deny-host" <"deny-host">,
        "Host from which principals listed in --deny-principal will be denied access. If you have specified \
        --deny-principal then the default for this option will be set to '*' which denies access from all \
        hosts.";
    Flag "--producer",
        "Convenience option to add/remove ACLs for producer role. This will generate ACLs that allows \
        WRITE,DESCRIBE and CREATE on topic.";
    Flag "--consumer",
        "Convenience option to add/remove ACLs for consumer role. This will generate ACLs that allows \
        READ,DESCRIBE on topic and READ on group.";
    Flag "--force", "Assume Yes to all queries and do not prompt.";
    Text "--user-principal" <"user-principal">,
        "Specifies a user principal as a resource in relation with the operation. For instance one could \
        grant CreateTokens or DescribeTokens permission on a given user principal.";
}

/// Returns the help text of `--operation`.
fn operations() -> String {
    let operations: String =
        Operation::VALUES.iter().skip(2).map(|it| format!("\t{}\n", it.pascal())).collect();
    format!("Operation that is being allowed or denied. Valid operation names are: \n{operations}")
}

pub(crate) fn parser() -> Parser {
    Parser::of(&[OPTIONS])
}

pub(super) fn check(p: &Parser, opts: &ParsedOptions, out: &mut Out) -> Result<(), Stop> {
    p.help_or_version(opts, ABOUT, out)?;
    let reject_if = |wrong: bool, message: &str| if wrong { Err(p.usage(message)) } else { Ok(()) };
    let has = |name: &str| opts.has(name);
    reject_if(
        has("bootstrap-server") && has("bootstrap-controller"),
        "Only one of --bootstrap-server or --bootstrap-controller must be specified",
    )?;
    reject_if(
        !has("bootstrap-server") && !has("bootstrap-controller"),
        "One of --bootstrap-server or --bootstrap-controller must be specified",
    )?;
    let actions = ["add", "remove", "list"].iter().filter(|action| has(action)).count();
    reject_if(actions != 1, "Command must include exactly one action: --list, --add, --remove. ")?;
    p.check_invalid(
        opts,
        "list",
        &["producer", "consumer", "allow-host", "allow-principal", "deny-host", "deny-principal"],
    )?;
    p.check_invalid(opts, "producer", &["operation", "deny-principal", "deny-host"])?;
    p.check_invalid(opts, "consumer", &["operation", "deny-principal", "deny-host"])?;
    reject_if(has("principal") && !has("list"), "The --principal option is only available if --list is set")?;
    reject_if(has("producer") && !has("topic"), "With --producer you must specify a --topic")?;
    reject_if(
        has("idempotent") && !has("producer"),
        "The --idempotent option is only available if --producer is set",
    )?;
    let alone = !has("producer") && (has("cluster") || has("transactional-id"));
    reject_if(
        has("consumer") && (!has("topic") || !has("group") || alone),
        "With --consumer you must specify a --topic and a --group and no --cluster or --transactional-id option should be specified.",
    )
}
