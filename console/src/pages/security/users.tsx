// SCRAM users: the list, and the dialogs that set a password and delete a user.
import { KeyRound, Plus, Trash2 } from 'lucide';
import { useState } from 'preact/hooks';
import { change, type Schema, useQuery } from '../../api';
import { common, formatCount, useList } from '../../lib';
import {
  Badge,
  ChangeButton,
  ChangeDialog,
  Checkbox,
  Code,
  Empty,
  Facts,
  FilterBox,
  FormRow,
  Link,
  Loaded,
  Notice,
  Row,
  Table,
  TextField,
  Toolbar,
} from '../../ui';
import { needsAlter } from './acl-table';
import type { Status } from './model';
import { t } from './text';

type User = Schema<'ScramUser'>;
type Mechanism = Schema<'ScramMechanism'>;

const MECHANISMS: Mechanism[] = ['SCRAM-SHA-256', 'SCRAM-SHA-512'];
const MIN_ITERATIONS = 4096;
const MAX_ITERATIONS = 16384;
const ENABLE_SCRAM = 'listener.name.sasl_ssl.sasl.enabled.mechanisms=SCRAM-SHA-512';

const enabledMechanisms = (status: Status) => MECHANISMS.filter((it) => status.sasl_mechanisms.includes(it));

function SetPassword({ user, status, onClose }: { user?: User; status: Status; onClose: () => void }) {
  const enabled = enabledMechanisms(status);
  const [name, setName] = useState(user?.name ?? '');
  const [password, setPassword] = useState('');
  const [repeated, setRepeated] = useState('');
  // A change covers all of a user's mechanisms, or the old password would keep working.
  const [mechanisms, setMechanisms] = useState<Mechanism[]>(
    user?.credentials.map((it) => it.mechanism) ?? (enabled.length ? enabled : ['SCRAM-SHA-512']),
  );
  const [iterations, setIterations] = useState(
    String(Math.max(MIN_ITERATIONS, ...(user?.credentials.map((it) => it.iterations) ?? []))),
  );
  const title = user ? t.changePassword : t.createUser;
  const body = { name, password, mechanisms, iterations: Number(iterations) };
  return (
    <ChangeDialog
      title={title}
      action={title}
      run={(previewed) => change('/api/scram-users/set', {}, body, previewed)}
      preview={({ created, replaced, kept, ends_own_session }) => (
        <>
          {ends_own_session && <Notice tone="warn">{t.ownPassword}</Notice>}
          {!user && replaced.length > 0 && <Notice tone="warn">{t.userExists}</Notice>}
          {kept.length > 0 && <Notice tone="warn">{t.keepsPassword(kept.join(', '))}</Notice>}
          <Facts
            items={[
              [t.user, name],
              created.length > 0 && [t.newCredentials, created.join(', ')],
              replaced.length > 0 && [t.replacedCredentials, replaced.join(', ')],
              [t.iterations, formatCount(body.iterations)],
            ]}
          />
          <div class="muted small">{t.passwordVariable}</div>
        </>
      )}
      done={t.passwordSet(name)}
      invalid={mechanisms.length === 0 || password !== repeated}
      onClose={onClose}
    >
      <TextField label={t.userName} value={name} onChange={setName} disabled={!!user} required mono />
      <FormRow>
        <TextField label={t.password} type="password" value={password} onChange={setPassword} required />
        <TextField
          label={t.repeatPassword}
          type="password"
          value={repeated}
          onChange={setRepeated}
          error={repeated && repeated !== password && t.passwordsDiffer}
          required
        />
      </FormRow>
      <FormRow>
        <fieldset class="field">
          <legend>{t.mechanisms}</legend>
          {MECHANISMS.map((mechanism) => (
            <Checkbox
              key={mechanism}
              label={mechanism}
              hint={!enabled.includes(mechanism) && t.notEnabled}
              checked={mechanisms.includes(mechanism)}
              onChange={(on) =>
                setMechanisms(MECHANISMS.filter((it) => (it === mechanism ? on : mechanisms.includes(it))))
              }
            />
          ))}
        </fieldset>
        <TextField
          label={t.iterations}
          type="number"
          min={MIN_ITERATIONS}
          max={MAX_ITERATIONS}
          value={iterations}
          onChange={setIterations}
          required
        />
      </FormRow>
    </ChangeDialog>
  );
}

function DeleteUser({ name, onClose }: { name: string; onClose: () => void }) {
  return (
    <ChangeDialog
      title={t.deleteUser}
      action={t.deleteUser}
      run={(previewed) => change('/api/scram-users/delete', {}, { name }, previewed)}
      preview={({ replaced, ends_own_session }) => (
        <>
          {ends_own_session && (
            <Notice tone="bad" title={t.locksOut}>
              {t.ownUser}
            </Notice>
          )}
          <Facts
            items={[
              [t.user, name],
              [t.credentials, replaced.join(', ')],
            ]}
          />
          <Notice>{t.deleteUserHint}</Notice>
        </>
      )}
      done={t.userDeleted(name)}
      confirmName={name}
      onClose={onClose}
      danger
    />
  );
}

export function Users({ status }: { status: Status }) {
  const list = useList();
  const { search, offset, limit } = list;
  const query = useQuery('/api/scram-users', { search, offset, limit }, { keepPrevious: true });
  const [editing, setEditing] = useState<{ user?: User }>();
  const [deleting, setDeleting] = useState<User>();
  const none = (
    <Empty icon={KeyRound} title={t.noUsers}>
      {t.noUsersHint}
    </Empty>
  );
  const action = (user: User, icon: typeof Trash2, title: string, onClick: () => void) => (
    <ChangeButton
      {...{ icon, title, onClick, ...needsAlter(status) }}
      small
      kind="ghost"
      label={`${title}: ${user.name}`}
    />
  );
  return (
    <>
      {enabledMechanisms(status).length === 0 && (
        <Notice title={t.noScram}>
          <div class="stack">
            {t.enableScram}
            <Code text={ENABLE_SCRAM} />
          </div>
        </Notice>
      )}
      <Toolbar>
        <FilterBox label={t.filterUsers} value={search} onChange={list.setSearch} />
        <span class="spacer" />
        <ChangeButton kind="primary" icon={Plus} onClick={() => setEditing({})} {...needsAlter(status)}>
          {t.createUser}
        </ChangeButton>
      </Toolbar>
      <Loaded query={query}>
        {({ all, users }) => (
          <Table
            label={t.tabs.users}
            rows={users}
            rowKey={(user) => user.name}
            list={list}
            total={all}
            empty={search ? <Empty title={common.noMatches} /> : none}
            columns={[
              {
                id: 'name',
                header: t.user,
                cell: ({ name }) => (
                  <>
                    {name} {status.principal === `User:${name}` && <Badge tone="info">{t.you}</Badge>}
                  </>
                ),
              },
              {
                id: 'credentials',
                header: t.credentials,
                secondary: true,
                cell: ({ credentials }) => (
                  <Row>
                    {credentials.map(({ mechanism, iterations }) => (
                      <span key={mechanism}>
                        <Badge>{mechanism}</Badge>{' '}
                        <span class="muted small">{t.iterationCount(formatCount(iterations))}</span>
                      </span>
                    ))}
                  </Row>
                ),
              },
              status.has_authorizer && {
                id: 'acls',
                header: t.tabs.acls,
                cell: ({ name }) => (
                  <Link to={['security', 'acls']} query={{ principal: `User:${name}` }}>
                    {t.showAcls}
                  </Link>
                ),
              },
              {
                id: 'actions',
                header: '',
                actions: true,
                cell: (user) => (
                  <>
                    {action(user, KeyRound, t.changePassword, () => setEditing({ user }))}
                    {action(user, Trash2, t.deleteUser, () => setDeleting(user))}
                  </>
                ),
              },
            ]}
          />
        )}
      </Loaded>
      {editing && <SetPassword user={editing.user} status={status} onClose={() => setEditing(undefined)} />}
      {deleting && <DeleteUser name={deleting.name} onClose={() => setDeleting(undefined)} />}
    </>
  );
}
