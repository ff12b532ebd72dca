// Clients: their traffic, the ones that push metrics to this node, and the metrics of one of them.
import { Plug } from 'lucide';
import { type Schema, useQuery } from '../../api';
import { common, formatAgo, formatCount, type Route, useList } from '../../lib';
import { Badge, Code, Empty, FilterBox, Link, Loaded, Page, Stat, Stats, Table, Tabs, Toolbar } from '../../ui';
import { t } from './text';
import { Traffic } from './traffic';

export const routes: Route[] = [
  { path: '/clients', render: () => <Clients tab="traffic" /> },
  { path: '/clients/telemetry', render: () => <Clients tab="telemetry" /> },
  { path: '/clients/:client', render: ({ client = '' }) => <ClientPage id={client} /> },
];

const SUBSCRIBE =
  'kafka-client-metrics.sh --bootstrap-server HOST:PORT --alter --name producers --metrics org.apache.kafka.producer. --interval 10000';

const TABS = [
  { id: 'traffic', label: t.tabs.traffic, to: ['clients'] },
  { id: 'telemetry', label: t.tabs.telemetry, to: ['clients', 'telemetry'] },
];

function Clients({ tab }: { tab: keyof typeof t.tabs }) {
  return (
    <Page title={t.clients} description={t.descriptions[tab]}>
      <Tabs label={t.clients} current={tab} tabs={TABS} />
      {tab === 'traffic' ? <Traffic /> : <ClientList />}
    </Page>
  );
}

function ClientList() {
  const list = useList();
  const { search, offset, limit } = list;
  const query = useQuery('/api/clients', { search, offset, limit }, { keepPrevious: true });
  const none = (
    <Empty icon={Plug} title={t.none}>
      {t.subscribe}
      <Code text={SUBSCRIBE} />
    </Empty>
  );
  return (
    <>
      <Toolbar>
        <FilterBox label={t.filter} value={search} onChange={list.setSearch} />
      </Toolbar>
      <Loaded query={query}>
        {({ all, clients }) => (
          <Table
            label={t.clients}
            rows={clients}
            rowKey={(row) => row.id}
            list={list}
            total={all}
            empty={search ? <Empty title={common.noMatches} /> : none}
            columns={[
              {
                id: 'name',
                header: t.client,
                cell: (row) => <Link to={['clients', row.id]}>{row.name || row.id}</Link>,
              },
              { id: 'software', header: t.software, secondary: true, cell: (row) => row.software },
              { id: 'address', header: t.address, secondary: true, cell: (row) => row.address },
              { id: 'age', header: t.lastPush, cell: (row) => formatAgo(row.age_seconds * 1000) },
              { id: 'metrics', header: t.metrics, numeric: true, cell: (row) => formatCount(row.metrics) },
            ]}
          />
        )}
      </Loaded>
    </>
  );
}

type Metric = Schema<'ClientMetric'>;

const labelsOf = (metric: Metric) =>
  Object.entries(metric.labels)
    .map(([name, value]) => `${name}=${value}`)
    .join(', ');

const keyOf = (metric: Metric) => `${metric.name} ${labelsOf(metric)}`;

const formatValue = (value: number | null) =>
  value === null || Number.isInteger(value) || Math.abs(value) >= 1000 ? formatCount(value) : value.toPrecision(4);

function ClientPage({ id }: { id: string }) {
  const list = useList({ sort: 'name' });
  const query = useQuery('/api/clients/{client}', { client: id });
  const matches = (metric: Metric) => keyOf(metric).toLowerCase().includes(list.search.toLowerCase());
  return (
    <Page
      title={query.data?.client.name || id}
      parents={[{ label: t.clients, to: ['clients', 'telemetry'] }]}
      description={`${t.instance}: ${id}`}
    >
      <Loaded query={query}>
        {({ client, metrics }) => (
          <>
            <Stats>
              <Stat label={t.software} value={client.software} />
              <Stat label={t.address} value={client.address} />
              <Stat label={t.lastPush} value={formatAgo(client.age_seconds * 1000)} />
              <Stat label={t.metrics} value={formatCount(client.metrics)} />
            </Stats>
            <Toolbar>
              <FilterBox label={t.filterMetrics} value={list.search} onChange={list.setSearch} />
            </Toolbar>
            <Table
              label={t.metrics}
              rows={metrics.filter(matches)}
              rowKey={keyOf}
              list={list}
              empty={<Empty title={list.search ? common.noMatches : t.noMetrics} />}
              columns={[
                { id: 'name', header: t.metric, sortBy: keyOf, cell: (row) => <span class="mono">{row.name}</span> },
                { id: 'labels', header: t.labels, wrap: true, cell: labelsOf },
                {
                  id: 'type',
                  header: t.type,
                  secondary: true,
                  cell: (row) => <Badge>{row.is_total ? t.total : t.gauge}</Badge>,
                },
                {
                  id: 'value',
                  header: common.value,
                  numeric: true,
                  sortBy: (row) => row.value,
                  cell: (row) => formatValue(row.value),
                },
              ]}
            />
          </>
        )}
      </Loaded>
    </Page>
  );
}
