// The audit log: administrative changes, failed logins and denied requests, the last first.
import { ScrollText } from 'lucide';
import { type Schema, useQuery } from '../../api';
import { common, formatTime, optionsOf, type Route, setParams, useLocation } from '../../lib';
import {
  Badge,
  Button,
  Code,
  Empty,
  Facts,
  FilterBox,
  Loaded,
  Notice,
  Page,
  Row,
  Select,
  Table,
  Toolbar,
} from '../../ui';
import { t } from './text';

export const routes: Route[] = [{ path: '/audit', render: () => <Audit /> }];

type Event = Schema<'AuditEvent'>;
type Outcome = Event['outcome'];

const PAGE_SIZE = 50;
// A search that matches little reads much of the topic.
const REFRESH_MS = 15_000;
const TONES = { success: 'good', failure: 'warn', denied: 'bad', unknown: 'neutral' } as const;

function Details({ event }: { event: Event }) {
  const json = (text: string | null) => text !== null && <span class="mono">{text}</span>;
  return (
    <>
      <Facts
        items={[
          [t.address, event.address],
          [t.service, event.service],
          !!event.client && [t.client, event.client],
          !!event.detail && [t.reason, event.detail],
          event.before !== null && [t.before, json(event.before)],
          event.after !== null && [t.after, json(event.after)],
        ]}
      />
      <Code label={t.ocsf} text={event.ocsf} />
    </>
  );
}

function Audit() {
  const { user = '', resource = '', operation = '', outcome = '', before } = useLocation().query;
  const query = useQuery(
    '/api/audit',
    {
      user,
      resource,
      operation,
      outcome: (outcome || undefined) as Outcome | undefined,
      before: before ? Number(before) : undefined,
      limit: PAGE_SIZE,
    },
    { keepPrevious: true, every: REFRESH_MS },
  );
  const filter = (name: string) => (value: string) => setParams({ [name]: value, before: undefined });
  const empty = ({ has_topic, next }: Schema<'AuditPage'>) =>
    has_topic ? (
      <Empty title={next === null ? common.noMatches : t.noneYet} />
    ) : (
      <Empty icon={ScrollText} title={t.noTopic}>
        {t.noTopicHint}
      </Empty>
    );
  return (
    <Page title={t.audit} description={t.description}>
      <Toolbar>
        <FilterBox label={t.filterResource} value={resource} onChange={filter('resource')} />
        <FilterBox label={t.filterUser} value={user} onChange={filter('user')} />
        <FilterBox label={t.filterOperation} value={operation} onChange={filter('operation')} />
        <Select
          hideLabel
          label={t.outcome}
          value={outcome}
          onChange={filter('outcome')}
          options={[{ value: '', label: t.allOutcomes }, ...optionsOf(t.outcomes)]}
        />
      </Toolbar>
      <Loaded query={query}>
        {(page) => (
          <>
            {page.unreadable > 0 && <Notice tone="warn">{t.unreadable(page.unreadable)}</Notice>}
            <Table
              label={t.audit}
              rows={page.events}
              rowKey={(event) => event.id}
              pageSize={PAGE_SIZE}
              empty={empty(page)}
              expand={(event) => <Details event={event} />}
              columns={[
                { id: 'time', header: t.time, cell: (event) => formatTime(event.time_ms) },
                { id: 'user', header: t.user, wrap: true, cell: (event) => event.user || t.unknownUser },
                { id: 'operation', header: t.operation, wrap: true, cell: (event) => event.operation },
                {
                  id: 'resource',
                  header: t.resource,
                  wrap: true,
                  cell: (event) => (
                    <>
                      <span class="muted">{event.resource_type}</span> {event.resource}
                    </>
                  ),
                },
                {
                  id: 'outcome',
                  header: t.outcome,
                  cell: ({ outcome, count }) => (
                    <Badge tone={TONES[outcome]}>
                      {t.outcomes[outcome]}
                      {count > 1 && ` × ${count}`}
                    </Badge>
                  ),
                },
              ]}
            />
            <Row>
              {before && <Button onClick={() => setParams({ before: undefined }, { push: true })}>{t.latest}</Button>}
              {page.next !== null && (
                <Button onClick={() => setParams({ before: page.next }, { push: true })}>{t.earlier}</Button>
              )}
            </Row>
          </>
        )}
      </Loaded>
    </Page>
  );
}
