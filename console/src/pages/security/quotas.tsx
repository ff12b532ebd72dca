// Client quotas: the list, and the dialogs that set and remove them.
import { Gauge, Pencil, Plus, Trash2 } from 'lucide';
import { useState } from 'preact/hooks';
import { change, type PostResponse, type Schema, useQuery } from '../../api';
import { common, formatByteRate, optionsOf, useList, useParam } from '../../lib';
import {
  Badge,
  ChangeButton,
  ChangeDialog,
  Checkbox,
  Empty,
  Facts,
  FilterBox,
  FormRow,
  Loaded,
  Notice,
  Row,
  Select,
  Table,
  TextField,
  Toolbar,
} from '../../ui';
import { t } from './text';

type Quota = Schema<'QuotaRow'>;
type Entity = Quota['entity'];
type EntityType = Schema<'QuotaEntityType'>;
type Key = keyof typeof t.limits;

const KEYS = Object.keys(t.limits) as Key[];
const IP_KEY: Key = 'connection_creation_rate';
const BYTE_UNITS: Record<string, number> = {
  b: 1,
  kb: 1e3,
  mb: 1e6,
  gb: 1e9,
  kib: 2 ** 10,
  mib: 2 ** 20,
  gib: 2 ** 30,
};

const isByteRate = (key: string) => key.endsWith('_byte_rate');

/** Returns null for an empty text, and undefined for an invalid one. A byte rate may have a unit. */
function parseLimit(key: Key, text: string): number | null | undefined {
  if (!text.trim()) return null;
  const [, digits, unit] = /^([\d.]+(?:e[+-]?\d+)?) *(?:([kmg]i?b|b)(?:\/s)?)?$/.exec(text.trim().toLowerCase()) ?? [];
  if (unit && !isByteRate(key)) return undefined;
  const value = unit ? Math.round(Number(digits) * (BYTE_UNITS[unit] ?? Number.NaN)) : Number(digits);
  return value > 0 && Number.isFinite(value) ? value : undefined;
}

function formatLimit(key: string, value: number): string {
  if (isByteRate(key)) return formatByteRate(value);
  return key === 'request_percentage' ? `${value}%` : `${value}/s`;
}

const describe = (entity: Entity) =>
  entity.map(({ type, name }) => `${t.entityTypes[type]} ${name ?? t.default}`).join(', ');

function EntityName({ entity }: { entity: Entity }) {
  return (
    <Row>
      {entity.map(({ type, name }) => (
        <span key={type} class="security-name">
          <span class="muted">{t.entityTypes[type]}</span>{' '}
          {name === null ? <Badge tone="info">{t.default}</Badge> : <span class="mono">{name}</span>}
        </span>
      ))}
    </Row>
  );
}

function Preview({ entity, result }: { entity: Entity; result: PostResponse<'/api/quotas/alter'> }) {
  const shown = (key: string, value: number | null) =>
    value === null ? <span class="muted">{t.notSet}</span> : formatLimit(key, value);
  return (
    <>
      {result.may_throttle_caller && <Notice tone="warn">{t.throttlesYou}</Notice>}
      <Facts items={[[t.appliesTo, <EntityName key="entity" entity={entity} />]]} />
      <Table
        label={t.limit}
        rows={result.changes}
        rowKey={({ key }) => key}
        columns={[
          { id: 'key', header: t.limit, cell: ({ key }) => t.limits[key as Key] ?? key },
          { id: 'before', header: t.before, numeric: true, cell: ({ key, before }) => shown(key, before) },
          { id: 'after', header: t.after, numeric: true, cell: ({ key, after }) => shown(key, after) },
        ]}
      />
    </>
  );
}

function SetQuota({ quota, onClose }: { quota?: Quota; onClose: () => void }) {
  const [kind, setKind] = useState<EntityType | 'both'>('user');
  const [names, setNames] = useState<Partial<Record<EntityType, string>>>({});
  const [defaults, setDefaults] = useState<Partial<Record<EntityType, boolean>>>({});
  const [texts, setTexts] = useState<Partial<Record<Key, string>>>({});

  const types: EntityType[] = kind === 'both' ? ['user', 'client-id'] : [kind];
  const entity = quota?.entity ?? types.map((type) => ({ type, name: defaults[type] ? null : (names[type] ?? '') }));
  const keys = KEYS.filter((key) => (key === IP_KEY) === (entity[0]?.type === 'ip'));
  const textOf = (key: Key) => texts[key] ?? String(quota?.values[key] ?? '');
  // Only edited fields are sent, and a new quota removes nothing: the entity may have limits that this form never showed.
  const edited = keys.filter((key) => (quota ? key in texts : textOf(key).trim()));
  const values = Object.fromEntries(edited.map((key) => [key, parseLimit(key, textOf(key)) ?? null]));
  const isInvalid = (key: Key) => parseLimit(key, textOf(key)) === undefined;

  const limitField = (key: Key) => {
    const value = parseLimit(key, textOf(key));
    return (
      <TextField
        key={key}
        label={`${t.limits[key]} (${t.limitUnits[key]})`}
        value={textOf(key)}
        onChange={(text) => setTexts({ ...texts, [key]: text })}
        placeholder={t.notSet}
        hint={value && isByteRate(key) ? `${key} · ${formatByteRate(value)}` : key}
        error={isInvalid(key) && (isByteRate(key) ? t.invalidRate : t.invalidLimit)}
      />
    );
  };

  return (
    <ChangeDialog
      title={quota ? t.editQuota : t.setQuota}
      action={t.setQuota}
      run={(previewed) => change('/api/quotas/alter', {}, { entity, values }, previewed)}
      preview={(result) => <Preview entity={entity} result={result} />}
      done={t.quotaSet}
      invalid={edited.length === 0 || keys.some(isInvalid)}
      onClose={onClose}
    >
      {quota ? (
        <Facts items={[[t.appliesTo, <EntityName key="entity" entity={entity} />]]} />
      ) : (
        <>
          <Select
            label={t.appliesTo}
            value={kind}
            onChange={setKind}
            options={optionsOf({ ...t.entityTypes, both: t.userAndClient })}
          />
          <FormRow>
            {types.map((type) => (
              <div key={type} class="security-entity">
                <TextField
                  label={t.entityTypes[type]}
                  value={defaults[type] ? '' : (names[type] ?? '')}
                  onChange={(name) => setNames({ ...names, [type]: name })}
                  disabled={defaults[type]}
                  required
                  mono
                />
                <Checkbox
                  label={t.defaults[type]}
                  checked={!!defaults[type]}
                  onChange={(on) => setDefaults({ ...defaults, [type]: on })}
                />
              </div>
            ))}
          </FormRow>
        </>
      )}
      <FormRow>{keys.slice(0, 2).map(limitField)}</FormRow>
      {keys.length > 2 && <FormRow>{keys.slice(2).map(limitField)}</FormRow>}
      <div class="muted small">{t.quotaHint}</div>
    </ChangeDialog>
  );
}

function RemoveQuota({ quota: { entity, values }, onClose }: { quota: Quota; onClose: () => void }) {
  const removed = Object.fromEntries(Object.keys(values).map((key) => [key, null]));
  return (
    <ChangeDialog
      title={t.removeQuota}
      action={t.removeQuota}
      run={(previewed) => change('/api/quotas/alter', {}, { entity, values: removed }, previewed)}
      preview={(result) => <Preview entity={entity} result={result} />}
      done={t.quotaRemoved}
      onClose={onClose}
      danger
    />
  );
}

export function Quotas() {
  const list = useList();
  const { search, offset, limit } = list;
  const [type, setType] = useParam<EntityType | ''>('type');
  const params = { search, entity_type: type || undefined, offset, limit };
  const query = useQuery('/api/quotas', params, { keepPrevious: true });
  const [editing, setEditing] = useState<{ quota?: Quota }>();
  const [removing, setRemoving] = useState<Quota>();
  const none = (
    <Empty icon={Gauge} title={t.noQuotas}>
      {t.noQuotasHint}
    </Empty>
  );
  const action = ({ entity }: Quota, icon: typeof Trash2, title: string, onClick: () => void) => (
    <ChangeButton {...{ icon, title, onClick }} small kind="ghost" label={`${title}: ${describe(entity)}`} />
  );
  const limitColumn = (key: Key) => ({
    id: key,
    header: t.limits[key],
    numeric: true,
    secondary: true,
    cell: ({ values: { [key]: value } }: Quota) =>
      value == null ? <span class="muted">–</span> : <span title={`${key}=${value}`}>{formatLimit(key, value)}</span>,
  });
  // A phone has no room for the columns.
  const summary = ({ values }: Quota) => (
    <div class="security-summary muted small">
      {Object.entries(values)
        .map(([key, value]) => `${t.limits[key as Key] ?? key} ${formatLimit(key, value)}`)
        .join(' · ')}
    </div>
  );
  return (
    <>
      <Toolbar>
        <FilterBox label={t.filterQuotas} value={search} onChange={list.setSearch} />
        <Select
          hideLabel
          label={t.appliesTo}
          value={type}
          onChange={setType}
          options={[{ value: '', label: t.allEntities }, ...optionsOf(t.entityTypes)]}
        />
        <span class="spacer" />
        <ChangeButton kind="primary" icon={Plus} onClick={() => setEditing({})}>
          {t.setQuota}
        </ChangeButton>
      </Toolbar>
      <Loaded query={query}>
        {({ all, quotas }) => (
          <Table
            label={t.tabs.quotas}
            rows={quotas}
            rowKey={({ entity }) => JSON.stringify(entity)}
            list={list}
            total={all}
            empty={search || type ? <Empty title={common.noMatches} /> : none}
            columns={[
              {
                id: 'entity',
                header: t.appliesTo,
                cell: (quota) => (
                  <>
                    <EntityName entity={quota.entity} />
                    {summary(quota)}
                  </>
                ),
              },
              ...KEYS.map(limitColumn),
              {
                id: 'actions',
                header: '',
                actions: true,
                cell: (quota) => (
                  <>
                    {action(quota, Pencil, t.editQuota, () => setEditing({ quota }))}
                    {action(quota, Trash2, t.removeQuota, () => setRemoving(quota))}
                  </>
                ),
              },
            ]}
          />
        )}
      </Loaded>
      {editing && <SetQuota quota={editing.quota} onClose={() => setEditing(undefined)} />}
      {removing && <RemoveQuota quota={removing} onClose={() => setRemoving(undefined)} />}
    </>
  );
}
