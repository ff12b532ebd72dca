// The failures that the cluster survives now.
import { CircleAlert, CircleCheck, CircleMinus, TriangleAlert } from 'lucide';
import type { Schema } from '../../api';
import { Card, type Children, Icon, Link } from '../../ui';
import { t } from './text';

type Effect = Schema<'FailureEffect'>;

const ICONS = { good: CircleCheck, warn: TriangleAlert, bad: CircleAlert, neutral: CircleMinus };
const MAX_EFFECTS = 5;

const isHarmful = (effect: Effect) => effect.offline > 0 || effect.under_min_isr > 0 || effect.loses_quorum;

/** Without these, a failure may do more harm than is shown. */
const isKnown = (tolerance: Schema<'FaultTolerance'>) =>
  tolerance.spare_voters != null && tolerance.topics_without_min_isr === 0;

function Verdict({ tone, title, children }: { tone: keyof typeof ICONS; title: string } & Children) {
  return (
    <li class={`overview-verdict tone-${tone}`}>
      <Icon icon={ICONS[tone]} />
      <div>
        <h3>{title}</h3>
        {children}
      </div>
    </li>
  );
}

function Effects({ effects, label }: { effects: Effect[]; label: (name: string) => string }) {
  return (
    <>
      {effects.slice(0, MAX_EFFECTS).map(({ name, offline, under_min_isr, loses_quorum, topics }) => (
        <p key={name} class="overview-links">
          <span>
            <b>{label(name)}:</b>{' '}
            {[
              offline > 0 && t.offline(offline),
              under_min_isr > 0 && t.underMinIsr(under_min_isr),
              loses_quorum && t.losesQuorum,
            ]
              .filter(Boolean)
              .join(', ')}
          </span>
          {topics.slice(0, 3).map((topic) => (
            <Link key={topic} to={['topics', topic, 'partitions']}>
              {topic}
            </Link>
          ))}
        </p>
      ))}
      {effects.length > MAX_EFFECTS && <p>{t.more(effects.length - MAX_EFFECTS)}</p>}
    </>
  );
}

function OfNodes({ tolerance }: { tolerance: Schema<'FaultTolerance'> }) {
  const harmful = tolerance.nodes.filter(isHarmful);
  return (
    <Verdict
      tone={harmful.length > 0 ? 'warn' : isKnown(tolerance) ? 'good' : 'neutral'}
      title={
        harmful.length > 0
          ? t.needsNodes(harmful.map((it) => it.name))
          : isKnown(tolerance)
            ? t.survivesNode
            : t.maySurviveNode
      }
    >
      <Effects effects={harmful} label={t.node} />
      {harmful.some((it) => it.topics.length > 0) && <p>{t.replicationAdvice}</p>}
      {tolerance.topics_without_min_isr > 0 && <p>{t.withoutMinIsr(tolerance.topics_without_min_isr)}</p>}
    </Verdict>
  );
}

function OfRacks({ tolerance }: { tolerance: Schema<'FaultTolerance'> }) {
  const { racks, nodes_without_rack } = tolerance;
  if (racks.length === 0) {
    return (
      <Verdict tone="neutral" title={t.noRacks}>
        <p>{t.noRacksAdvice}</p>
      </Verdict>
    );
  }
  const harmful = racks.filter(isHarmful);
  return (
    <Verdict
      tone={harmful.length > 0 ? 'warn' : isKnown(tolerance) ? 'good' : 'neutral'}
      title={
        harmful.length > 0
          ? t.needsRacks(harmful.map((it) => it.name))
          : isKnown(tolerance)
            ? t.survivesRack
            : t.maySurviveRack
      }
    >
      <Effects effects={harmful} label={t.rack} />
      {nodes_without_rack.length > 0 && <p>{t.withoutRack(nodes_without_rack)}</p>}
    </Verdict>
  );
}

function OfQuorum({
  spare,
  figures,
  mayHaveQuorum,
}: {
  spare?: number | null;
  figures: Schema<'ClusterFigures'>;
  mayHaveQuorum: boolean;
}) {
  const { voters, voters_up } = figures;
  if (!mayHaveQuorum) {
    return (
      <Verdict tone="bad" title={t.noMajority}>
        <p>{t.noFailover}</p>
      </Verdict>
    );
  }
  if (spare == null || voters_up == null) return <Verdict tone="neutral" title={t.unknownSpare} />;
  return (
    <Verdict tone={spare > 0 ? 'good' : 'warn'} title={spare > 0 ? t.spareVoters(spare) : t.noSpareVoter}>
      <p>{t.voters(voters_up, voters, Math.floor(voters / 2) + 1)}</p>
    </Verdict>
  );
}

export function Tolerance({
  diagnosis: { tolerance, figures, is_controller_only, unchecked },
}: {
  diagnosis: Schema<'Diagnosis'>;
}) {
  if (!tolerance || !figures) return null;
  const isSingleNode = figures.brokers === 1 && figures.voters === 1 && tolerance.nodes.length === 1;
  const mayHaveQuorum = figures.leader != null || unchecked.some((it) => it.kind === 'quorum');
  // Without a quorum no leader is elected, so no partition survives the failure of its leader.
  const hasFailover = mayHaveQuorum && !is_controller_only;
  return (
    <Card title={t.tolerance} description={t.toleranceNote}>
      <ul class="overview-verdicts" aria-label={t.tolerance}>
        {isSingleNode ? (
          <Verdict tone="neutral" title={t.singleNode}>
            <p>{t.singleNodeAdvice}</p>
          </Verdict>
        ) : (
          <>
            {hasFailover && <OfNodes tolerance={tolerance} />}
            <OfQuorum spare={tolerance.spare_voters} figures={figures} mayHaveQuorum={mayHaveQuorum} />
            {hasFailover && <OfRacks tolerance={tolerance} />}
          </>
        )}
      </ul>
    </Card>
  );
}
