// The overview of the whole cluster.
import { CircleCheck, Users } from 'lucide';
import { type Schema, useQuery, useSession } from '../../api';
import { formatByteRate, formatCompact, formatCount, formatDuration, formatRate, navigate } from '../../lib';
import { Button, Card, Code, Empty, Grid, Link, Loaded, Notice, Page, Stat, Stats, Table } from '../../ui';
import { ClusterCharts } from './charts';
import { Headline, Problems } from './problems';
import { Recovery } from './recovery';
import { Repairs } from './repairs';
import { IcebergTables } from './tables';
import { t } from './text';
import { Tolerance } from './tolerance';

type Diagnosis = Schema<'Diagnosis'>;

function Figures({ diagnosis: { figures, lag, is_controller_only, missing, unchecked } }: { diagnosis: Diagnosis }) {
  if (!figures) return null;
  const { brokers, brokers_up, voters, voters_up, leader } = figures;
  // A user who may not describe the quorum cannot know whether it has a leader.
  const isLeaderless = leader == null && !unchecked.some((it) => it.kind === 'quorum');
  const controllers = (
    <Stat
      label={t.controllers}
      value={t.outOf(voters_up ?? '?', voters)}
      hint={leader != null ? t.active(leader) : isLeaderless ? t.noLeader : undefined}
      tone={isLeaderless ? 'bad' : (voters_up ?? voters) < voters ? 'warn' : undefined}
      to={['nodes']}
    />
  );
  if (is_controller_only) return <Stats>{controllers}</Stats>;
  const uncounted = missing.filter((it) => it.reason === 'unsupported').map((it) => it.node);
  const least = uncounted.length > 0 && figures.bytes_in_per_second != null ? '≥ ' : '';
  return (
    <Stats>
      <Stat
        label={t.brokers}
        value={t.outOf(brokers_up, brokers)}
        hint={t.running}
        tone={brokers_up < brokers ? 'warn' : undefined}
        to={['nodes']}
      />
      {controllers}
      <Stat
        label={t.topics}
        value={formatCount(figures.topics)}
        hint={t.partitions(figures.partitions)}
        to={['topics']}
      />
      <Stat
        label={t.groups}
        value={formatCount(lag?.groups)}
        hint={t.totalLag(formatCompact(lag?.records))}
        to={['groups']}
      />
      <Stat
        label={t.produced}
        value={least + formatByteRate(figures.bytes_in_per_second)}
        hint={t.recordRate(least + formatRate(figures.records_in_per_second))}
      />
      <Stat
        label={t.consumed}
        value={least + formatByteRate(figures.bytes_out_per_second)}
        hint={least ? t.withoutBrokers(uncounted) : t.lastMinute}
      />
    </Stats>
  );
}

/** Brokers choose their addresses, so one is quoted unless it is plainly a host and a port. */
const shellWord = (text: string) => (/^[\w.:-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`);

function FirstSteps({ servers }: { servers: string[] }) {
  const { user } = useSession();
  const options = `--bootstrap-server ${shellWord(servers[0] ?? '')}${user ? ' --command-config client.properties' : ''}`;
  const commands = [
    `kafka-topics.sh ${options} --create --topic hello`,
    `echo 'first record' | kafka-console-producer.sh ${options} --topic hello`,
    `kafka-console-consumer.sh ${options} --topic hello --from-beginning --max-messages 1`,
  ];
  const open = (
    <Button kind="primary" onClick={() => navigate(['topics'])}>
      {t.openTopics}
    </Button>
  );
  return (
    <Card title={t.startTitle} description={t.startText} actions={open}>
      <Code label={t.bootstrap} text={servers.join(',')} />
      <h3>{t.startCommands}</h3>
      <Code label={t.startCommands} text={commands.join('\n')} />
    </Card>
  );
}

function SlowestGroups({ lag }: { lag: Schema<'ClusterLag'> }) {
  return (
    <Card title={t.slowest} flush>
      <Table
        label={t.slowest}
        rows={lag.slowest}
        rowKey={(row) => row.group}
        empty={
          lag.groups > 0 ? <Empty icon={CircleCheck} title={t.noLag} /> : <Empty icon={Users} title={t.noGroups} />
        }
        columns={[
          {
            id: 'group',
            header: t.group,
            cell: (row) => <Link to={['groups', row.group]}>{row.group || t.emptyId}</Link>,
          },
          { id: 'members', header: t.members, numeric: true, secondary: true, cell: (row) => formatCount(row.members) },
          { id: 'records', header: t.records, numeric: true, cell: (row) => formatCount(row.records) },
          { id: 'time', header: t.time, numeric: true, cell: (row) => formatDuration(row.seconds * 1000) },
        ]}
      />
    </Card>
  );
}

export function Overview() {
  const query = useQuery('/api/problems');
  const clusterId = query.data?.cluster_id;
  const description = clusterId && (
    <>
      {t.clusterId} <span class="mono">{clusterId}</span>
    </>
  );
  return (
    <Page title={t.overview} description={description}>
      <Loaded query={query}>
        {(diagnosis) => {
          const { figures, lag, problems, is_controller_only } = diagnosis;
          const isNew = figures?.topics === 0 && figures.bootstrap_servers.length > 0;
          return (
            <>
              <Headline diagnosis={diagnosis} isStale={!!query.error} />
              {is_controller_only && <Notice>{t.controllerOnly}</Notice>}
              <Figures diagnosis={diagnosis} />
              <Problems problems={problems} />
              <Repairs repairs={diagnosis.repairs} />
              {!is_controller_only && <Recovery />}
              {!is_controller_only && <IcebergTables />}
              {isNew && <FirstSteps servers={figures.bootstrap_servers} />}
              {!is_controller_only && <ClusterCharts />}
              <Grid>
                <Tolerance diagnosis={diagnosis} />
                {lag && <SlowestGroups lag={lag} />}
              </Grid>
            </>
          );
        }}
      </Loaded>
    </Page>
  );
}
