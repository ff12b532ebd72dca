// Security: ACLs, the access check, SCRAM users and quotas.
import { Lock, ShieldOff } from 'lucide';
import { useQuery } from '../../api';
import { optionsOf, type Route } from '../../lib';
import { Badge, Card, Code, Empty, Loaded, Page, Tabs } from '../../ui';
import { Acls } from './acls';
import { Check } from './check';
import type { Status } from './model';
import { Quotas } from './quotas';
import { t } from './text';
import { Users } from './users';
import './style.css';

type Tab = keyof typeof t.tabs;

const TABS = optionsOf(t.tabs).map(({ value, label }) => ({ id: value, label, to: ['security', value] }));

export const routes: Route[] = [
  {
    path: '/security/:tab?',
    render: ({ tab }) => <Security tab={TABS.find(({ id }) => id === tab)?.id ?? 'acls'} />,
  },
];

const ENABLE_AUTHORIZER = `authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:admin;User:ANONYMOUS`;

function NoAuthorizer() {
  return (
    <Card>
      <div class="security-setup">
        <Empty icon={ShieldOff} title={t.noAuthorizer}>
          {t.enableAuthorizer}
          <Code text={ENABLE_AUTHORIZER} />
          {t.trySecure}
          <Code text="ottla dev --secure" />
        </Empty>
      </div>
    </Card>
  );
}

function Content({ tab, status }: { tab: Tab; status: Status }) {
  if (tab === 'quotas') return <Quotas />;
  if (tab !== 'users' && !status.has_authorizer) return <NoAuthorizer />;
  // Polling a list that is certain to be denied would only fill the authorizer's log.
  if (!status.can_describe) {
    return (
      <Card>
        <Empty icon={Lock} title={t.forbidden}>
          {t.needsDescribe(status.principal)}
        </Empty>
      </Card>
    );
  }
  const List = { acls: Acls, check: Check, users: Users }[tab];
  return <List status={status} />;
}

function Badges({ status: { has_authorizer, sasl_mechanisms } }: { status: Status }) {
  return (
    <>
      <Badge tone={has_authorizer ? 'good' : 'warn'}>{has_authorizer ? t.authorizerOn : t.authorizerOff}</Badge>
      <Badge>{sasl_mechanisms.join(' · ') || t.noSasl}</Badge>
    </>
  );
}

function Security({ tab }: { tab: Tab }) {
  const query = useQuery('/api/security');
  return (
    <Page title={t.security} badges={query.data && <Badges status={query.data} />}>
      <Tabs label={t.security} current={tab} tabs={TABS} />
      <Loaded query={query}>{(status) => <Content tab={tab} status={status} />}</Loaded>
    </Page>
  );
}
