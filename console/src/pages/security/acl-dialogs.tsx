// The dialogs that add and delete ACLs, with the preview of their side effects.
import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { change, type PostResponse } from '../../api';
import { optionsOf } from '../../lib';
import { ChangeDialog, Checkbox, FormRow, Notice, Segmented, Select, TextField } from '../../ui';
import { AclTable, ResourceName } from './acl-table';
import {
  type Acl,
  CLUSTER,
  OPERATIONS,
  type Operation,
  type Resource,
  type ResourceType,
  ROLES,
  toPrincipal,
} from './model';
import { t } from './text';

type AclChange = PostResponse<'/api/acls/create'>;

function ResourceList({ items }: { items: { resource: Resource; operations?: Operation[] }[] }) {
  return (
    <ul class="security-list">
      {items.map(({ resource, operations }) => (
        <li key={JSON.stringify(resource)}>
          <ResourceName resource={resource} />
          {operations && ` – ${operations.join(', ')}`}
        </li>
      ))}
    </ul>
  );
}

function Preview({ result: { acls, unchanged, impact }, title }: { result: AclChange; title: string }) {
  return (
    <>
      {impact.lost.length > 0 && (
        <Notice tone={impact.locks_out ? 'bad' : 'warn'} title={impact.locks_out ? t.locksOut : t.youLose}>
          {impact.locks_out && t.locksOutHint}
          <ResourceList items={impact.lost} />
        </Notice>
      )}
      {(['closed', 'opened'] as const).map(
        (effect) =>
          impact[effect].length > 0 && (
            <Notice key={effect} tone="warn" title={t[effect]}>
              {t[`${effect}Hint`]}
              <ResourceList items={impact[effect].map((resource) => ({ resource }))} />
            </Notice>
          ),
      )}
      {acls.length > 0 && (
        <div class="field">
          <span class="field-label">{title}</span>
          <AclTable label={title} acls={acls} />
        </div>
      )}
      {unchanged.length > 0 && <Notice>{t.existing(unchanged.length)}</Notice>}
    </>
  );
}

export function DeleteAcl({ acl, onClose }: { acl: Acl; onClose: () => void }) {
  return (
    <ChangeDialog
      title={t.deleteAcl}
      action={t.deleteAcl}
      run={(previewed) => change('/api/acls/delete', {}, { acls: [acl] }, previewed)}
      preview={(result) => <Preview result={result} title={t.toDelete(result.acls.length)} />}
      done={t.aclDeleted}
      onClose={onClose}
      danger
      wide
    />
  );
}

export function AddAcls({
  acls,
  onClose,
  children,
}: {
  acls: Acl[];
  onClose: () => void;
  children?: ComponentChildren;
}) {
  return (
    <ChangeDialog
      title={t.addAcls}
      action={t.addAcls}
      run={(previewed) => change('/api/acls/create', {}, { acls }, previewed)}
      preview={(result) => <Preview result={result} title={t.toAdd(result.acls.length)} />}
      done={(result) => t.added(result.acls.length)}
      invalid={acls.length === 0}
      blocked={(result) => result.acls.length === 0}
      onClose={onClose}
      wide
    >
      {children}
    </ChangeDialog>
  );
}

export function AddAclsForm(props: { principal: string; onClose: () => void }) {
  const [role, setRole] = useState<keyof typeof t.roles>('producer');
  const [principal, setPrincipal] = useState(props.principal);
  const [host, setHost] = useState('*');
  const [resources, setResources] = useState<Partial<Record<ResourceType, Resource>>>({ CLUSTER });
  const [customType, setCustomType] = useState<ResourceType>('TOPIC');
  const [permission, setPermission] = useState<Acl['permission']>('ALLOW');
  const [checked, setChecked] = useState<Operation[]>([]);

  const offered: Operation[] = ['ALL', ...OPERATIONS[customType]];
  const chosen: Operation[] = checked.includes('ALL') ? ['ALL'] : offered.filter((it) => checked.includes(it));
  const grants = role === 'custom' ? [{ type: customType, operations: chosen, optional: false }] : ROLES[role];
  const resourceOf = (type: ResourceType): Resource =>
    resources[type] ?? { resource_type: type, resource_name: '', pattern_type: 'LITERAL' };
  const acls = grants.flatMap(({ type, operations, optional }) => {
    const resource = resourceOf(type);
    if (optional && !resource.resource_name) return [];
    return operations.map(
      (operation): Acl => ({
        ...resource,
        principal: toPrincipal(principal),
        host: host.trim(),
        permission: role === 'custom' ? permission : 'ALLOW',
        operation,
      }),
    );
  });

  const resourceFields = ({ type, optional }: { type: ResourceType; optional: boolean }) => {
    const resource = resourceOf(type);
    const update = (fields: Partial<Resource>) => setResources({ ...resources, [type]: { ...resource, ...fields } });
    return (
      <FormRow key={type}>
        <TextField
          label={t.resourceTypes[type]}
          value={resource.resource_name}
          onChange={(resource_name) => update({ resource_name })}
          hint={optional ? t.transactionalHint : t.wildcardHint}
          required={!optional}
          mono
        />
        <Segmented
          label={t.match}
          value={resource.pattern_type}
          onChange={(pattern_type) => update({ pattern_type })}
          options={optionsOf(t.patterns)}
        />
      </FormRow>
    );
  };

  return (
    <AddAcls acls={acls} onClose={props.onClose}>
      <FormRow>
        <TextField label={t.principal} value={principal} onChange={setPrincipal} hint={t.principalHint} required mono />
        <TextField label={t.host} value={host} onChange={setHost} hint={t.hostHint} required mono />
      </FormRow>
      <Segmented label={t.role} value={role} onChange={setRole} options={optionsOf(t.roles)} hint={t.roleHints[role]} />
      {role === 'custom' && (
        <FormRow>
          <Select
            label={t.resourceType}
            value={customType}
            onChange={setCustomType}
            options={optionsOf(t.resourceTypes)}
          />
          <Segmented
            label={t.permission}
            value={permission}
            onChange={setPermission}
            options={optionsOf(t.permissions)}
          />
        </FormRow>
      )}
      {grants.map((grant) => grant.type !== 'CLUSTER' && resourceFields(grant))}
      {role === 'custom' && (
        <fieldset class="field">
          <legend>{t.operations}</legend>
          <div class="security-choices">
            {offered.map((operation) => (
              <Checkbox
                key={operation}
                label={operation}
                checked={checked.includes(operation) || checked.includes('ALL')}
                disabled={operation !== 'ALL' && checked.includes('ALL')}
                onChange={(on) => setChecked(on ? [...checked, operation] : checked.filter((it) => it !== operation))}
              />
            ))}
          </div>
        </fieldset>
      )}
    </AddAcls>
  );
}
