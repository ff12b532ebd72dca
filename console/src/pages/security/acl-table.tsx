// Shows ACLs, in the list, in previews and in the result of a check.
import { Trash2 } from 'lucide';
import type { ComponentChildren } from 'preact';
import type { ListState } from '../../lib';
import { Badge, ChangeButton, Table } from '../../ui';
import { type Acl, aclKey, type Resource, type Status } from './model';
import { t } from './text';

/** The properties of a button whose change needs ALTER on the cluster. */
export const needsAlter = ({ can_alter }: Status) => (can_alter ? {} : { disabled: true, title: t.needsAlter });

export function ResourceName({ resource }: { resource: Resource }) {
  return (
    <span class="security-name">
      <span class="muted">{t.resourceTypes[resource.resource_type]}</span>{' '}
      {resource.resource_type !== 'CLUSTER' && <span class="mono">{resource.resource_name}</span>}{' '}
      {resource.pattern_type === 'PREFIXED' && <Badge tone="info">{t.patterns.PREFIXED}</Badge>}
    </span>
  );
}

const describe = (acl: Acl) =>
  `${acl.principal} ${acl.permission} ${acl.operation} ${acl.resource_type} ${acl.resource_name}`;

interface AclTableProps {
  label: string;
  acls: readonly Acl[];
  list?: ListState;
  total?: number;
  empty?: ComponentChildren;
  /** Adds a delete button to each row. */
  deletion?: { status: Status; start: (acl: Acl) => void };
}

export function AclTable({ acls, deletion, ...table }: AclTableProps) {
  const sortable = !!table.list;
  return (
    <div class="security-acls">
      <Table
        {...table}
        rows={acls}
        rowKey={aclKey}
        columns={[
          { id: 'principal', header: t.principal, sortable, cell: (acl) => acl.principal },
          { id: 'resource', header: t.resource, sortable, wrap: true, cell: (acl) => <ResourceName resource={acl} /> },
          {
            id: 'operation',
            header: t.operation,
            cell: (acl) => (
              <>
                <Badge tone={acl.permission === 'ALLOW' ? 'good' : 'bad'}>{t.permissions[acl.permission]}</Badge>{' '}
                <span class="mono">{acl.operation}</span>
              </>
            ),
          },
          {
            id: 'host',
            header: t.host,
            cell: ({ host }) => <span class={host === '*' ? 'muted' : 'mono'}>{host === '*' ? t.anyHost : host}</span>,
          },
          deletion && {
            id: 'actions',
            header: '',
            actions: true,
            cell: (acl) => (
              <ChangeButton
                small
                kind="ghost"
                icon={Trash2}
                label={t.deleteNamed(describe(acl))}
                title={t.deleteAcl}
                onClick={() => deletion.start(acl)}
                {...needsAlter(deletion.status)}
              />
            ),
          },
        ]}
      />
    </div>
  );
}
