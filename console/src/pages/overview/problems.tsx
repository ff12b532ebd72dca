// The cluster's health in one line, and its problems.
import { CircleAlert, Info, TriangleAlert } from 'lucide';
import { useState } from 'preact/hooks';
import type { Schema } from '../../api';
import type { Parts, QueryValues } from '../../lib';
import { Badge, Button, Card, Icon, Link, Notice } from '../../ui';
import { recordQuery } from '../records/view';
import { t } from './text';
import { type Details, wordingOf } from './wording';

type Diagnosis = Schema<'Diagnosis'>;

const TONES = { critical: 'bad', warning: 'warn', notice: 'info' } as const;
const ICONS = { critical: CircleAlert, warning: TriangleAlert, notice: Info };
const SHOWN_AT_FIRST = 6;

/** Returns the pages on which a problem can be examined. */
function linksOf(problem: Details): [label: string, to: Parts, query?: QueryValues][] {
  if ('partitions' in problem) {
    const tab = problem.kind.startsWith('tier_') ? 'tier' : 'partitions';
    return problem.partitions.topics.map((topic) => [topic, ['topics', topic, tab]]);
  }
  if (problem.kind === 'cluster_unavailable') return [];
  if (problem.kind === 'replica_damaged') {
    const { topic, node } = problem.replica;
    return [
      [topic, ['topics', topic, 'partitions']],
      [t.node(node), ['nodes', node]],
    ];
  }
  if (problem.kind === 'group_stuck') {
    const { group, topic, partition, offset } = problem;
    return [
      [group || t.emptyId, ['groups', group]],
      [t.showRecord, ['topics', topic, 'records'], recordQuery(partition, offset)],
    ];
  }
  if (problem.kind === 'lag_growing') return [[problem.group || t.emptyId, ['groups', problem.group]]];
  if (problem.kind === 'more_lag_growing') return [[t.groups, ['groups']]];
  if ('node' in problem) return [[t.node(problem.node), ['nodes', String(problem.node)]]];
  return [[t.nodes, ['nodes']]];
}

function Problem({ problem: { severity, details } }: { problem: Schema<'ClusterProblem'> }) {
  const { title, cause, fix } = wordingOf(details);
  const links = linksOf(details);
  const more = 'partitions' in details ? details.partitions.topic_count - links.length : 0;
  return (
    <li class={`overview-problem tone-${TONES[severity]}`}>
      <div class="overview-problem-head">
        <div class="row">
          <Badge tone={TONES[severity]}>
            <Icon icon={ICONS[severity]} />
            {t.severity[severity]}
          </Badge>
          <h3>{title}</h3>
        </div>
        <p class="overview-links small">
          {links.map(([label, to, query]) => (
            <Link key={label} to={to} query={query}>
              {label}
            </Link>
          ))}
          {more > 0 && <span class="muted">{t.more(more)}</span>}
        </p>
      </div>
      <dl>
        <dt>{t.cause}</dt>
        <dd>{cause}</dd>
        <dt>{t.fix}</dt>
        <dd>{fix}</dd>
      </dl>
    </li>
  );
}

/** The node's verdict. A healthy cluster is only partly known if something could not be checked. */
export function verdictOf({ health, unchecked }: Diagnosis) {
  if (health === 'healthy') return unchecked.length > 0 ? 'partlyKnown' : 'healthy';
  return health === 'degraded' || health === 'down' ? health : 'unknown';
}

const VERDICT_TONES = {
  healthy: 'good',
  partlyKnown: 'neutral',
  degraded: 'warn',
  down: 'bad',
  unknown: 'bad',
} as const;

function uncheckedText(it: Schema<'Unchecked'>): string {
  if (it.kind === 'quorum') return t.unchecked.quorum;
  return it.kind === 'min_isr' ? t.unchecked.min_isr(it.topics) : t.unchecked[it.kind](it.nodes);
}

/** A diagnosis that could not be refreshed gives no verdict. */
export function Headline({ diagnosis, isStale }: { diagnosis: Diagnosis; isStale: boolean }) {
  if (isStale) return <Notice tone="neutral" title={t.headline.unknown} />;
  const { problems, unchecked, is_controller_only } = diagnosis;
  const verdict = verdictOf(diagnosis);
  const worst = problems.filter((it) => it.severity === problems[0]?.severity && it.severity !== 'notice');
  const titles = worst.slice(0, 3).map((it) => wordingOf(it.details).title);
  const isQuorum = verdict === 'healthy' && is_controller_only;
  return (
    <Notice tone={VERDICT_TONES[verdict]} title={isQuorum ? t.quorumHealthy : t.headline[verdict]}>
      {titles.join(' · ') || (verdict === 'healthy' && !isQuorum && t.healthyDetail)}
      {unchecked.map((it) => (
        <div key={it.kind}>{uncheckedText(it)}</div>
      ))}
    </Notice>
  );
}

export function Problems({ problems }: { problems: Schema<'ClusterProblem'>[] }) {
  const [showsAll, setShowsAll] = useState(false);
  if (problems.length === 0) return null;
  const shown = showsAll ? problems : problems.slice(0, SHOWN_AT_FIRST);
  const showAll = shown.length < problems.length && (
    <Button small onClick={() => setShowsAll(true)}>
      {t.showAll(problems.length)}
    </Button>
  );
  return (
    <Card title={t.problems} description={t.problemCount(problems.length)} actions={showAll} flush>
      <ol class="overview-problems" aria-label={t.problems}>
        {shown.map((problem, at) => (
          <Problem key={`${problem.details.kind} ${at}`} problem={problem} />
        ))}
      </ol>
    </Card>
  );
}
