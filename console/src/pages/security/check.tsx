// "May this user do that?": the form, whose last query is kept in the address, and the authorizer's decision.
import { Plus } from 'lucide';
import { useState } from 'preact/hooks';
import { refreshAll, type Schema, useQuery } from '../../api';
import { optionsOf, setParams, useLocation } from '../../lib';
import { Button, Card, ChangeButton, Loaded, Notice, Select, TextField } from '../../ui';
import { AddAcls, DeleteAcl } from './acl-dialogs';
import { AclTable, needsAlter } from './acl-table';
import {
  type Acl,
  aclKey,
  namedOptions,
  OPERATIONS,
  type Operation,
  type ResourceType,
  type Status,
  toPrincipal,
} from './model';
import { t } from './text';

type Decision = Schema<'AccessDecision'>;

/** Reads a query from the address or the form, and replaces choices that do not exist. */
function attemptOf({ principal = '', host = '', type = '', name = '', operation }: Record<string, string | undefined>) {
  const known = Object.hasOwn(OPERATIONS, type) ? (type as ResourceType) : 'TOPIC';
  const operations = OPERATIONS[known];
  return { principal, host, type: known, name, operation: operations.find((it) => it === operation) ?? operations[0] };
}

type Attempt = ReturnType<typeof attemptOf>;

function explain({ reason, allowed, acl }: Decision, { principal, operation }: Attempt): string {
  switch (reason) {
    case 'super_user':
      return t.bySuperUser(principal);
    case 'allow_everyone':
      return t.byDefault;
    case 'acl':
      return allowed ? t.byAllow : t.byDeny;
    case 'implied_operation':
      return t.byImplied(acl?.operation ?? '', operation);
    case 'no_matching_acl':
      return t.byNoAcl;
  }
}

/** Two requests accept a second permission if the first is denied. */
function alternativeTo(type: ResourceType, operation: Operation): string | undefined {
  if (type === 'TOPIC' && operation === 'CREATE') return t.alternatives.CREATE;
  return operation === 'IDEMPOTENT_WRITE' ? t.alternatives.IDEMPOTENT_WRITE : undefined;
}

function CheckForm({ asked }: { asked: Attempt }) {
  const [form, setForm] = useState(asked);
  const [shown, setShown] = useState(asked);
  // The address also changes with the browser's Back button.
  if (JSON.stringify(shown) !== JSON.stringify(asked)) {
    setShown(asked);
    setForm(asked);
  }
  const field = <Name extends keyof Attempt>(name: Name) => ({
    value: form[name],
    onChange: (value: string) => setForm(attemptOf({ ...form, [name]: value })),
  });
  const submit = (event: Event) => {
    event.preventDefault();
    const query = { ...form, principal: toPrincipal(form.principal), host: form.host.trim() };
    if (JSON.stringify(query) === JSON.stringify(asked)) refreshAll();
    else setParams(query, { push: true });
  };
  return (
    <form class="security-check" onSubmit={submit}>
      <TextField label={t.principal} {...field('principal')} placeholder="User:alice" required mono />
      <Select label={t.resourceType} {...field('type')} options={optionsOf(t.resourceTypes)} />
      {form.type !== 'CLUSTER' && <TextField label={t.resourceName} {...field('name')} required mono />}
      <Select label={t.operation} {...field('operation')} options={namedOptions(OPERATIONS[form.type])} />
      <TextField label={t.clientAddress} {...field('host')} placeholder={t.optional} mono />
      <Button submit kind="primary">
        {t.check}
      </Button>
    </form>
  );
}

export function Check({ status }: { status: Status }) {
  const asked = attemptOf(useLocation().query);
  const { principal, host, operation, type, name } = asked;
  const enabled = !!principal && (!!name || type === 'CLUSTER');
  const params = { principal, host, operation, resource_type: type, resource_name: name };
  const query = useQuery('/api/acls/check', params, { enabled });
  const [adding, setAdding] = useState<Acl>();
  const [deleting, setDeleting] = useState<Acl>();
  const deletion = { status, start: setDeleting };

  const result = (decision: Decision) => {
    const { allowed, acl, suggestion } = decision;
    const others = decision.related.filter((other) => !acl || aclKey(other) !== aclKey(acl));
    const alternative = !allowed && alternativeTo(type, operation);
    return (
      <>
        <div class="security-verdict" role="status">
          <Notice tone={allowed ? 'good' : 'bad'} title={allowed ? t.allowed : t.denied}>
            {explain(decision, asked)} {alternative}
          </Notice>
        </div>
        {decision.depends_on_host && <Notice tone="warn">{t.dependsOnHost}</Notice>}
        {decision.ignores_super_users && !allowed && <Notice>{t.ignoresSuperUsers}</Notice>}
        {acl && (
          <Card title={t.decidingAcl} flush>
            <AclTable label={t.decidingAcl} acls={[acl]} deletion={deletion} />
          </Card>
        )}
        {suggestion && (
          <Card
            title={t.suggestedAcl}
            flush
            actions={
              <ChangeButton icon={Plus} onClick={() => setAdding(suggestion)} {...needsAlter(status)}>
                {t.addThisAcl}
              </ChangeButton>
            }
          >
            <AclTable label={t.suggestedAcl} acls={[suggestion]} />
          </Card>
        )}
        {others.length > 0 && (
          <Card title={t.relatedAcls} flush>
            <AclTable label={t.relatedAcls} acls={others} deletion={deletion} />
          </Card>
        )}
      </>
    );
  };

  return (
    <>
      <Card title={t.checkTitle} description={t.checkHint}>
        <CheckForm asked={asked} />
      </Card>
      {enabled && <Loaded query={query}>{result}</Loaded>}
      {adding && <AddAcls acls={[adding]} onClose={() => setAdding(undefined)} />}
      {deleting && <DeleteAcl acl={deleting} onClose={() => setDeleting(undefined)} />}
    </>
  );
}
