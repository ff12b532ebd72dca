// The cluster's health in one line, and its problems.
import { CircleAlert, Info, TriangleAlert } from 'lucide';
import { useState } from 'preact/hooks';
import type { Schema } from '../../api';
import type { Parts } from '../../lib';
import { Badge, Button, Card, Icon, Link, Notice } from '../../ui';
import { t } from './text';
import { type Details, wordingOf } from './wording';

const TONES = { critical: 'bad', warning: 'warn', notice: 'info' } as const;
const ICONS = { critical: CircleAlert, warning: TriangleAlert, notice: Info };
const SHOWN_AT_FIRST = 6;

/** Returns the pages on which a problem can be examined. */
function linksOf(problem: Details): [label: string, to: Parts][] {
  if ('partitions' in problem) {
    const tab = problem.kind.startsWith('tier_') ? 'tier' : 'partitions';
    return problem.partitions.topics.map((topic) => [topic, ['topics', topic, tab]]);
  }
  if (problem.kind === 'cluster_unavailable') return [];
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
          {links.map(([label, to]) => (
            <Link key={label} to={to}>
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

export function Headline({ diagnosis }: { diagnosis: Schema<'Diagnosis'> }) {
  const { problems, is_controller_only } = diagnosis;
  const worst = problems[0]?.severity;
  if (worst === 'critical' || worst === 'warning') {
    const titles = problems.filter((it) => it.severity === worst).map((it) => wordingOf(it.details).title);
    return (
      <Notice tone={TONES[worst]} title={t.headline[worst]}>
        {titles.slice(0, 3).join(' · ')}
      </Notice>
    );
  }
  return (
    <Notice tone="good" title={is_controller_only ? t.quorumHealthy : t.healthy}>
      {!is_controller_only && t.healthyDetail}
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
