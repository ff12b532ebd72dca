// The list of nodes, with the quorum and the feature levels.
import { LogOut, Scale } from 'lucide';
import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { useQuery } from '../../api';
import { formatAgo, formatBytes, formatCount } from '../../lib';
import { Badge, Card, ChangeButton, Link, Loaded, Menu, Notice, Page, Stat, Stats, Table, Usage } from '../../ui';
import { DASH, NodeLink, type NodeList, type NodeRow, Roles, Sections, State } from './parts';
import { DrainDialog, RebalanceDialog, UndrainDialog } from './plan';
import { t } from './text';

type Dialog = { kind: 'rebalance' } | { kind: 'drain'; ids: number[] } | { kind: 'undrain'; id: number };

function Summary({ list: { nodes, quorum, is_controller_view } }: { list: NodeList }) {
  const running = (label: string, all: NodeRow[]) => {
    const up = all.filter((node) => node.state === 'up').length;
    const unknown = all.filter((node) => node.state === 'unknown').length;
    return (
      <Stat
        label={label}
        value={all.length}
        hint={<span class={up + unknown < all.length ? 'text-bad' : ''}>{t.upOf(unknown ? '?' : up, all.length)}</span>}
      />
    );
  };
  const sum = (field: 'replicas' | 'out_of_sync' | 'size') =>
    nodes.some((node) => node[field] != null) ? nodes.reduce((total, node) => total + (node[field] ?? 0), 0) : null;
  const [survives, outOfSync] = [quorum?.survives, sum('out_of_sync')];
  return (
    <Stats>
      {running(
        t.brokers,
        nodes.filter((node) => node.is_broker),
      )}
      {running(
        t.controllers,
        nodes.filter((node) => node.is_controller),
      )}
      <Stat
        label={t.tolerance}
        value={formatCount(survives)}
        hint={survives != null && t.toleranceHint(survives)}
        tone={survives === 0 ? 'warn' : undefined}
      />
      {!is_controller_view && (
        <Stat
          label={t.replicas}
          value={formatCount(sum('replicas'))}
          hint={!!outOfSync && <span class="text-warn">{t.outOfSync(outOfSync)}</span>}
        />
      )}
      {!is_controller_view && <Stat label={t.size} value={formatBytes(sum('size'))} />}
    </Stats>
  );
}

function Missing({ nodes }: { nodes: NodeRow[] }) {
  const lines = nodes.flatMap(({ id, error, missing_report: missing }) => {
    const why = error ?? (missing?.reason === 'unsupported' ? undefined : missing?.detail);
    return why ? [`${t.nodeTitle(id)}: ${why}`] : [];
  });
  return lines.length > 0 ? (
    <Notice tone="warn" title={t.partial}>
      {lines.join('\n')}
    </Notice>
  ) : null;
}

function NodeTable({ list, open }: { list: NodeList; open: (dialog: Dialog) => void }) {
  const hasPartitions = !list.is_controller_view;
  const number = (id: 'leaders' | 'replicas' | 'size', header: string, cell: (node: NodeRow) => ComponentChildren) =>
    hasPartitions && {
      id,
      header,
      cell,
      numeric: true,
      secondary: id !== 'replicas',
      sortBy: (node: NodeRow) => node[id],
    };
  return (
    <Table
      label={t.nodes}
      rows={list.nodes}
      rowKey={(node) => node.id}
      columns={[
        { id: 'id', header: t.node, sortBy: (node) => node.id, cell: (node) => <NodeLink id={node.id} /> },
        { id: 'state', header: t.state, sortBy: (node) => node.state, cell: (node) => <State node={node} /> },
        { id: 'roles', header: t.roles, secondary: hasPartitions, cell: (node) => <Roles node={node} list={list} /> },
        {
          id: 'address',
          header: t.address,
          secondary: true,
          cell: (node) => <span class="mono">{node.address ?? DASH}</span>,
        },
        { id: 'rack', header: t.rack, secondary: true, sortBy: (node) => node.rack, cell: (node) => node.rack ?? DASH },
        {
          id: 'version',
          header: t.version,
          secondary: true,
          sortBy: (node) => node.version,
          wrap: true,
          cell: (node) => node.version ?? (node.missing_report?.reason === 'unsupported' ? t.otherVersion : DASH),
        },
        number('leaders', t.leaders, (node) => formatCount(node.leaders)),
        number('replicas', t.replicas, (node) => (
          <>
            {formatCount(node.replicas)}
            {!!node.out_of_sync && <div class="small text-warn">{t.outOfSync(node.out_of_sync)}</div>}
          </>
        )),
        number('size', t.size, (node) => formatBytes(node.size)),
        hasPartitions && {
          id: 'disk',
          header: t.disk,
          secondary: true,
          sortBy: (node) => node.disk_usage,
          cell: (node) =>
            node.disk_usage == null ? (
              DASH
            ) : (
              <Usage label={t.diskOf(t.nodeTitle(node.id))} value={node.disk_usage} max={1} />
            ),
        },
        hasPartitions && {
          id: 'actions',
          header: '',
          actions: true,
          cell: ({ id, is_broker, is_cordoned }) =>
            is_broker && (
              <Menu
                iconOnly
                label={t.actionsOf(id)}
                items={[
                  { label: t.drain, change: true, onSelect: () => open({ kind: 'drain', ids: [id] }) },
                  ...(is_cordoned
                    ? [{ label: t.undrain, change: true, onSelect: () => open({ kind: 'undrain', id }) }]
                    : []),
                ]}
              />
            ),
        },
      ]}
    />
  );
}

function Quorum({ list: { quorum, quorum_error } }: { list: NodeList }) {
  if (!quorum) {
    return (
      <Card title={t.quorum}>
        <Notice tone="warn" title={t.noQuorum}>
          {quorum_error}
        </Notice>
      </Card>
    );
  }
  return (
    <Card flush title={t.quorum} description={t.quorumFacts(quorum.epoch, formatCount(quorum.high_watermark))}>
      <Table
        label={t.quorum}
        rows={quorum.members}
        rowKey={(member) => `${member.id} ${member.is_voter}`}
        pageSize={10}
        columns={[
          { id: 'id', header: t.node, cell: (member) => <NodeLink id={member.id} /> },
          {
            id: 'role',
            header: t.role,
            cell: ({ id, is_voter }) =>
              id === quorum.leader ? (
                <Badge tone="info">{t.quorumRoles.leader}</Badge>
              ) : (
                <Badge>{t.quorumRoles[is_voter ? 'follower' : 'observer']}</Badge>
              ),
          },
          { id: 'lag', header: t.lag, numeric: true, cell: (member) => formatCount(member.lag) },
          {
            id: 'caughtUp',
            header: t.caughtUp,
            numeric: true,
            cell: ({ caught_up_ago_ms: ms }) => (
              <span class={ms == null || ms > 5000 ? 'text-bad' : ''}>{formatAgo(ms)}</span>
            ),
          },
        ]}
      />
    </Card>
  );
}

function Features({ list }: { list: NodeList }) {
  return (
    <Card flush title={t.features} description={t.featuresHint}>
      <Table
        label={t.features}
        rows={list.features}
        rowKey={(feature) => feature.name}
        columns={[
          { id: 'name', header: t.feature, cell: (feature) => <span class="mono">{feature.name}</span> },
          {
            id: 'level',
            header: t.level,
            numeric: true,
            cell: ({ level, release }) => (release ? `${release} (${level})` : level),
          },
          {
            id: 'supported',
            header: t.supported,
            numeric: true,
            secondary: true,
            cell: ({ min, max }) => `${min} – ${max}`,
          },
        ]}
      />
    </Card>
  );
}

export function MoveButtons({
  onRebalance,
  onDrain,
  disabled,
}: {
  onRebalance: () => void;
  onDrain: () => void;
  disabled?: boolean;
}) {
  return (
    <>
      <ChangeButton icon={LogOut} disabled={disabled} onClick={onDrain}>
        {t.drain}
      </ChangeButton>
      <ChangeButton kind="primary" icon={Scale} disabled={disabled} onClick={onRebalance}>
        {t.rebalance}
      </ChangeButton>
    </>
  );
}

export function Nodes() {
  const query = useQuery('/api/nodes');
  const hasBrokers = query.data?.is_controller_view === false;
  const status = useQuery('/api/reassignments', {}, { enabled: hasBrokers }).data;
  const [dialog, setDialog] = useState<Dialog>();
  const close = () => setDialog(undefined);
  const progress = <Link to={['nodes', 'reassignments']}>{t.showProgress}</Link>;
  return (
    <Page
      title={t.nodes}
      actions={
        hasBrokers && (
          <MoveButtons
            onRebalance={() => setDialog({ kind: 'rebalance' })}
            onDrain={() => setDialog({ kind: 'drain', ids: [] })}
          />
        )
      }
    >
      {!query.data?.is_controller_view && <Sections current="nodes" moving={status?.all} />}
      <Loaded query={query}>
        {(list) => (
          <>
            {list.is_controller_view && <Notice>{t.controllerView}</Notice>}
            {!!status?.all && <Notice title={t.movingCount(status.all)}>{progress}</Notice>}
            {status?.has_leftover_throttles && (
              <Notice tone="warn" title={t.leftover}>
                {progress}
              </Notice>
            )}
            <Summary list={list} />
            <Missing nodes={list.nodes} />
            <NodeTable list={list} open={setDialog} />
            <div class="grid nodes-columns">
              <Quorum list={list} />
              <Features list={list} />
            </div>
          </>
        )}
      </Loaded>
      {dialog?.kind === 'rebalance' && (
        <RebalanceDialog hasThrottles={status?.has_leftover_throttles} onClose={close} />
      )}
      {dialog?.kind === 'drain' && <DrainDialog nodes={query.data?.nodes ?? []} initial={dialog.ids} onClose={close} />}
      {dialog?.kind === 'undrain' && <UndrainDialog id={dialog.id} onClose={close} />}
    </Page>
  );
}
