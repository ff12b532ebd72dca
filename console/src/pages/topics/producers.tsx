// The Producers tab: open transactions, and the producers that the partition leaders track.
import { type Schema, useQuery } from '../../api';
import { common, formatAgo, formatCount, formatDuration, formatTime, useList } from '../../lib';
import { Badge, Card, Empty, Loaded, Notice, Table } from '../../ui';
import { Gaps } from './labels';
import { t } from './text';

type Producer = Schema<'TopicProducer'> | Schema<'TopicTransaction'>;

const partitions = (producer: Producer) => (
  <Table
    label={t.partitions}
    rows={producer.partitions}
    rowKey={(row) => row.partition}
    pageSize={10}
    columns={[
      { id: 'partition', header: t.partition, numeric: true, cell: (row) => row.partition },
      { id: 'epoch', header: t.epoch, numeric: true, cell: (row) => row.producer_epoch },
      { id: 'sequence', header: t.lastSequence, numeric: true, cell: (row) => formatCount(row.last_sequence) },
      producer.partitions.some((row) => row.transaction_start_offset != null) && {
        id: 'first',
        header: t.firstOffset,
        numeric: true,
        cell: (row) => formatCount(row.transaction_start_offset),
      },
      { id: 'time', header: t.lastTimestamp, numeric: true, cell: (row) => formatTime(row.last_timestamp) },
    ]}
  />
);

const IDENTITY = [
  { id: 'id', header: t.producerId, wrap: false, cell: (row: Producer) => <span class="mono">{row.producer_id}</span> },
  { id: 'name', header: t.transactionalId, wrap: true, cell: (row: Producer) => row.transactional_id ?? '–' },
  {
    id: 'partitions',
    header: t.partitions,
    numeric: true,
    secondary: true,
    cell: (row: Producer) => formatCount(row.partitions.length),
  },
];

const Ago = ({ ms }: { ms?: number | null }) => (
  <span title={formatTime(ms)}>{formatAgo(ms == null || ms < 0 ? null : Date.now() - ms)}</span>
);

export function ProducersTab({ topic }: { topic: string }) {
  const list = useList();
  const query = useQuery(
    '/api/topics/{topic}/producers',
    { topic, offset: list.offset, limit: list.limit },
    { keepPrevious: true },
  );
  return (
    <Loaded query={query}>
      {({ all, producers, all_transactions, transactions, gaps }) => {
        const isUnknown = gaps.some((gap) => gap.data === 'producers');
        return (
          <>
            <Gaps gaps={gaps} />
            <Card title={t.openTransactions} description={t.openTransactionsHint} flush>
              <Table
                label={t.openTransactions}
                rows={transactions}
                rowKey={(row) => row.producer_id}
                pageSize={10}
                empty={<div class="topics-none muted">{isUnknown ? common.unknown : t.noTransactions}</div>}
                expand={partitions}
                columns={[
                  ...IDENTITY,
                  {
                    id: 'state',
                    header: t.state,
                    secondary: true,
                    cell: (row) => (
                      <Badge tone={row.state === 'Ongoing' ? 'info' : 'warn'}>{row.state ?? common.unknown}</Badge>
                    ),
                  },
                  {
                    id: 'timeout',
                    header: t.timeout,
                    numeric: true,
                    secondary: true,
                    cell: (row) => formatDuration(row.timeout_ms),
                  },
                  { id: 'start', header: t.started, numeric: true, cell: (row) => <Ago ms={row.start_ms} /> },
                ]}
              />
            </Card>
            {all_transactions > transactions.length && (
              <Notice>{t.firstOf(transactions.length, formatCount(all_transactions))}</Notice>
            )}
            <Card title={t.activeProducers} description={t.activeProducersHint} flush>
              <Table
                label={t.activeProducers}
                rows={producers}
                rowKey={(row) => row.producer_id}
                list={list}
                total={all}
                empty={<Empty title={isUnknown ? common.unknown : t.noProducers} />}
                expand={partitions}
                columns={[
                  ...IDENTITY,
                  {
                    id: 'time',
                    header: t.lastTimestamp,
                    numeric: true,
                    cell: (row) => <Ago ms={row.last_timestamp} />,
                  },
                ]}
              />
            </Card>
          </>
        );
      }}
    </Loaded>
  );
}
