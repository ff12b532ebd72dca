// The list of ACLs.
import { Plus, Shield, X } from 'lucide';
import { useState } from 'preact/hooks';
import { useQuery } from '../../api';
import { common, optionsOf, useList, useParam } from '../../lib';
import { Button, ChangeButton, Empty, FilterBox, Loaded, Select, Toolbar } from '../../ui';
import { AddAclsForm, DeleteAcl } from './acl-dialogs';
import { AclTable, needsAlter } from './acl-table';
import { type Acl, namedOptions, OPERATIONS, type Operation, type ResourceType, type Status } from './model';
import { t } from './text';

const ALL_OPERATIONS: Operation[] = ['ALL', ...new Set(Object.values(OPERATIONS).flat())];

export function Acls({ status }: { status: Status }) {
  const list = useList<'principal' | 'resource'>({ sort: 'principal' });
  const { search, sort, descending, offset, limit } = list;
  const [principal, setPrincipal] = useParam('principal');
  const [type, setType] = useParam<ResourceType | ''>('type');
  const [operation, setOperation] = useParam<Operation | ''>('operation');
  const [permission, setPermission] = useParam<Acl['permission'] | ''>('permission');
  const filter = {
    search,
    principal,
    resource_type: type || undefined,
    operation: operation || undefined,
    permission: permission || undefined,
  };
  const query = useQuery('/api/acls', { ...filter, sort, descending, offset, limit }, { keepPrevious: true });
  const [adding, setAdding] = useState(false);
  const [deleting, setDeleting] = useState<Acl>();
  const empty = Object.values(filter).some(Boolean) ? (
    <Empty title={common.noMatches} />
  ) : (
    <Empty icon={Shield} title={t.noAcls}>
      {t.noAclsHint}
    </Empty>
  );
  return (
    <>
      <Toolbar>
        <FilterBox label={t.filterAcls} value={search} onChange={list.setSearch} />
        <Select
          hideLabel
          label={t.resourceType}
          value={type}
          onChange={setType}
          options={[{ value: '', label: t.allTypes }, ...optionsOf(t.resourceTypes)]}
        />
        <Select
          hideLabel
          label={t.operation}
          value={operation}
          onChange={setOperation}
          options={[{ value: '', label: t.allOperations }, ...namedOptions(ALL_OPERATIONS)]}
        />
        <Select
          hideLabel
          label={t.permission}
          value={permission}
          onChange={setPermission}
          options={[{ value: '', label: t.allPermissions }, ...optionsOf(t.permissions)]}
        />
        {principal && (
          <Button icon={X} title={t.showAllPrincipals} onClick={() => setPrincipal('')}>
            <span class="truncate security-chip">{principal}</span>
          </Button>
        )}
        <span class="spacer" />
        <ChangeButton kind="primary" icon={Plus} onClick={() => setAdding(true)} {...needsAlter(status)}>
          {t.addAcls}
        </ChangeButton>
      </Toolbar>
      <Loaded query={query}>
        {({ all, acls }) => (
          <AclTable
            label={t.tabs.acls}
            acls={acls}
            list={list}
            total={all}
            empty={empty}
            deletion={{ status, start: setDeleting }}
          />
        )}
      </Loaded>
      {adding && <AddAclsForm principal={principal} onClose={() => setAdding(false)} />}
      {deleting && <DeleteAcl acl={deleting} onClose={() => setDeleting(undefined)} />}
    </>
  );
}
