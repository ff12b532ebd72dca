// The traffic of users and client IDs on all brokers, the busiest first.
import { Plug } from 'lucide';
import { type Schema, useQuery } from '../../api';
import { common, formatByteRate, formatRate, optionsOf, useList, useParam } from '../../lib';
import { Empty, FilterBox, Loaded, Notice, Segmented, Table, Toolbar } from '../../ui';
import { t } from './text';

type Load = Schema<'Load'>;
type Rate = Exclude<keyof Load, 'user' | 'client_id' | 'topics'>;

const namesOf = (row: Load) => [row.user, row.client_id, ...row.topics];

const rateColumn = (id: Rate, header: string, format: typeof formatRate, secondary = false) => ({
  id,
  header,
  secondary,
  numeric: true,
  sortBy: (row: Load) => row[id],
  cell: (row: Load) => format(row[id]),
});

export function Traffic() {
  const list = useList();
  const [by, setBy] = useParam<keyof typeof t.groupings>('by', 'client');
  const query = useQuery('/api/usage', { by });
  const matches = (row: Load) => namesOf(row).join(' ').toLowerCase().includes(list.search.toLowerCase());
  return (
    <>
      <Toolbar>
        <FilterBox label={t.filterTraffic} value={list.search} onChange={list.setSearch} />
        <Segmented hideLabel label={t.groupBy} value={by} onChange={setBy} options={optionsOf(t.groupings)} />
      </Toolbar>
      <Loaded query={query}>
        {({ rows, missing }) => (
          <>
            {missing.map(({ node, detail }) => (
              <Notice key={node} tone="warn" title={t.missingBroker(node)}>
                {detail}
              </Notice>
            ))}
            <Table
              label={t.tabs.traffic}
              rows={rows.filter(matches)}
              rowKey={(row) => JSON.stringify(namesOf(row))}
              list={list}
              empty={<Empty icon={Plug} title={list.search ? common.noMatches : t.noTraffic(missing.length > 0)} />}
              columns={[
                { id: 'user', header: t.groupings.user, sortBy: (row) => row.user, cell: (row) => row.user },
                by !== 'user' && {
                  id: 'client',
                  header: t.client,
                  wrap: true,
                  sortBy: (row) => row.client_id,
                  cell: (row) => row.client_id,
                },
                {
                  id: 'topics',
                  header: by === 'topic' ? t.groupings.topic : t.busiestTopics,
                  wrap: true,
                  secondary: by !== 'topic',
                  cell: (row) => row.topics.join(', '),
                },
                rateColumn('bytes_in_per_second', t.bytesIn, formatByteRate),
                rateColumn('bytes_out_per_second', t.bytesOut, formatByteRate),
                rateColumn('requests_per_second', t.requests, formatRate, true),
                rateColumn('errors_per_second', t.errors, formatRate, true),
              ]}
            />
          </>
        )}
      </Loaded>
    </>
  );
}
