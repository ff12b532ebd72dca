// The page of one node.
import { LogOut, Server } from 'lucide';
import { useState } from 'preact/hooks';
import { useQuery } from '../../api';
import { formatBytes, formatCount, formatDuration, formatPercent } from '../../lib';
import { Card, ChangeButton, Empty, Loaded, Notice, Page, Stat, Stats, Tabs } from '../../ui';
import { ConfigTable } from '../configs';
import { NodeCharts } from '../overview/charts';
import { Connections, LogDirs, LogLevels } from './details';
import { DASH, type NodeList, type NodeRow, Roles, State } from './parts';
import { DrainDialog, UndrainDialog } from './plan';
import { t } from './text';

function Summary({ node }: { node: NodeRow }) {
  return (
    <Stats>
      <Stat label={t.version} value={node.version ?? DASH} />
      <Stat label={t.uptime} value={formatDuration(node.uptime_ms)} />
      {node.scrub && (
        <>
          <Stat label={t.damageFound} value={formatCount(node.scrub.damage_found)} />
          <Stat label={t.repairs} value={formatCount(node.scrub.repairs)} />
          <Stat label={t.uncheckedAge} value={formatDuration(node.scrub.unchecked_age_ms)} />
        </>
      )}
      {node.replicas != null && (
        <>
          <Stat label={t.leaders} value={formatCount(node.leaders)} />
          <Stat
            label={t.replicas}
            value={formatCount(node.replicas)}
            hint={!!node.out_of_sync && <span class="text-warn">{t.outOfSync(node.out_of_sync)}</span>}
          />
          <Stat label={t.size} value={formatBytes(node.size)} />
          <Stat label={t.disk} value={formatPercent(node.disk_usage)} />
        </>
      )}
    </Stats>
  );
}

function Details({
  node: { id, is_broker, is_controller },
  list,
  tab,
}: {
  node: NodeRow;
  list: NodeList;
  tab?: string;
}) {
  // Kafka's protocol reaches either the brokers or the controllers.
  if (list.is_controller_view ? !is_controller : !is_broker) {
    return (
      <Card>
        <Empty title={t.noDetails} icon={Server}>
          {t.otherRole[is_broker ? 'broker' : 'controller']}
        </Empty>
      </Card>
    );
  }
  const ofBrokers = [
    { id: 'log-dirs', label: t.logDirs, render: () => <LogDirs id={id} /> },
    { id: 'metrics', label: t.metrics, render: () => <NodeCharts node={id} /> },
  ];
  const tabs = [
    ...(list.is_controller_view ? [] : ofBrokers),
    { id: 'connections', label: t.connections, render: () => <Connections id={id} /> },
    { id: 'settings', label: t.settings, render: () => <ConfigTable kind="node" name={String(id)} /> },
    { id: 'log-levels', label: t.logLevels, render: () => <LogLevels id={id} /> },
  ];
  const current = tabs.find((one) => one.id === tab) ?? tabs[0];
  return (
    <>
      <Tabs
        label={t.sections}
        current={current?.id ?? ''}
        tabs={tabs.map((one) => ({ ...one, to: ['nodes', id, one.id] }))}
      />
      {current?.render()}
    </>
  );
}

export function Node({ id, tab }: { id: string; tab?: string }) {
  const query = useQuery('/api/nodes');
  const [dialog, setDialog] = useState<'drain' | 'undrain'>();
  const close = () => setDialog(undefined);
  const list = query.data;
  const node = list?.nodes.find((one) => String(one.id) === id);
  const missing = node?.missing_report;
  return (
    <Page
      title={t.nodeTitle(id)}
      parents={[{ label: t.nodes, to: ['nodes'] }]}
      badges={
        list &&
        node && (
          <>
            <State node={node} />
            <Roles node={node} list={list} />
          </>
        )
      }
      description={[node?.address, node?.rack && `${t.rack} ${node.rack}`].filter(Boolean).join(' · ')}
      actions={
        node?.is_broker &&
        !list?.is_controller_view && (
          <>
            {node.is_cordoned && <ChangeButton onClick={() => setDialog('undrain')}>{t.undrain}</ChangeButton>}
            <ChangeButton icon={LogOut} onClick={() => setDialog('drain')}>
              {t.drain}
            </ChangeButton>
          </>
        )
      }
    >
      <Loaded query={query}>
        {(list) =>
          node ? (
            <>
              {node.is_cordoned && <Notice>{t.cordonedText}</Notice>}
              {node.notices.length > 0 && <Notice tone="warn">{node.notices.join('\n')}</Notice>}
              {missing && <Notice>{missing.reason === 'unsupported' ? t.noReport : missing.detail}</Notice>}
              <Summary node={node} />
              <Details node={node} list={list} tab={tab} />
            </>
          ) : (
            <Card>
              <Empty title={t.noSuchNode(id)} icon={Server} />
            </Card>
          )
        }
      </Loaded>
      {dialog === 'drain' && <DrainDialog nodes={list?.nodes ?? []} initial={[Number(id)]} onClose={close} />}
      {dialog === 'undrain' && <UndrainDialog id={Number(id)} onClose={close} />}
    </Page>
  );
}
