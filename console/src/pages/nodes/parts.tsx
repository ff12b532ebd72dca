// Small pieces that the node pages share.
import type { Schema } from '../../api';
import { Badge, Link, Tabs, type Tone } from '../../ui';
import { t } from './text';

export type NodeRow = Schema<'NodeRow'>;
export type NodeList = Schema<'NodeList'>;

export const DASH = '–';

const STATE_TONES: Record<NodeRow['state'], Tone> = {
  up: 'good',
  fenced: 'bad',
  unreachable: 'bad',
  unknown: 'neutral',
};

export function State({ node }: { node: NodeRow }) {
  return (
    <span class="nodes-badges">
      <Badge tone={STATE_TONES[node.state]}>{t.states[node.state]}</Badge>
      {node.is_cordoned && <Badge tone="warn">{t.cordoned}</Badge>}
      {node.offline_log_dirs > 0 && <Badge tone="bad">{t.offlineDirs(node.offline_log_dirs)}</Badge>}
    </span>
  );
}

export function Roles({ node, list }: { node: NodeRow; list: NodeList }) {
  const isActive = list.quorum?.leader === node.id;
  return (
    <span class="nodes-badges">
      {node.is_broker && <Badge>{t.broker}</Badge>}
      {node.is_controller && (
        <Badge tone={isActive ? 'info' : 'neutral'}>{isActive ? t.activeController : t.controller}</Badge>
      )}
    </span>
  );
}

export const NodeLink = ({ id }: { id: number }) => (
  <span class="nowrap">
    <Link to={['nodes', id]}>{t.nodeTitle(id)}</Link>
  </span>
);

export const PartitionLink = ({ topic, partition }: { topic: string; partition: number }) => (
  <Link to={['topics', topic, 'partitions']}>{`${topic}-${partition}`}</Link>
);

/** A replica list, in which the brokers that `other` lacks get `tone`. */
export function Replicas({ ids, other, tone }: { ids: number[]; other: number[]; tone: Tone }) {
  return (
    <span class="nodes-replicas">
      {ids.map((id) => (
        <Badge key={id} tone={other.includes(id) ? 'neutral' : tone}>
          {id}
        </Badge>
      ))}
    </span>
  );
}

export function Sections({ current, moving }: { current: 'nodes' | 'reassignments'; moving?: number }) {
  return (
    <Tabs
      label={t.sections}
      current={current}
      tabs={[
        { id: 'nodes', label: t.overview, to: ['nodes'] },
        { id: 'reassignments', label: t.reassignments, to: ['nodes', 'reassignments'], count: moving || undefined },
      ]}
    />
  );
}
