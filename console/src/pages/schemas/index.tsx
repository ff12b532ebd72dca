// The schema registry: its subjects, and the explanation when there is none.
import { FileBraces, Plus } from 'lucide';
import { useState } from 'preact/hooks';
import { type Schema, useQuery } from '../../api';
import { common, type ListState, navigate, type Route, useList, useParam } from '../../lib';
import {
  Badge,
  Button,
  Card,
  ChangeButton,
  Code,
  Empty,
  FilterBox,
  Link,
  Loaded,
  Notice,
  Page,
  Table,
  Toolbar,
} from '../../ui';
import { RegisterDialog } from './dialogs';
import { REFRESH_MS, SubjectPage } from './subject';
import { FORMAT_NAMES, t } from './text';
import './style.css';

export const routes: Route[] = [
  { path: '/schemas', render: () => <SubjectsPage /> },
  { path: '/schemas/:subject', render: ({ subject = '' }) => <SubjectPage subject={subject} /> },
];

const SETTINGS =
  'ottla.schema.registry.listener=localhost:8081\n\nottla.ops.schema.registry.url=http://registry:8081\nottla.ops.schema.registry.user.info=USER:PASSWORD';

function SubjectsPage() {
  const list = useList();
  const { search, offset, limit } = list;
  const [[id], [topic]] = [useParam('id'), useParam('topic')];
  const params = { search, offset, limit, topic, id: Number(id) || undefined };
  const query = useQuery('/api/schemas', params, { every: REFRESH_MS, keepPrevious: true });
  const [isRegistering, setRegistering] = useState(false);
  const registry = query.data?.registry;
  if (registry === null)
    return (
      <Page title={t.schemas}>
        <Card>
          <Empty icon={FileBraces} title={t.noRegistry}>
            {t.noRegistryHelp}
            <Code text={SETTINGS} />
          </Empty>
        </Card>
      </Page>
    );
  const scope = params.id ? t.onlyId(id) : topic && t.onlyTopic(topic);
  const register = (
    <ChangeButton kind="primary" icon={Plus} onClick={() => setRegistering(true)}>
      {t.register}
    </ChangeButton>
  );
  const showAll = (
    <Button small onClick={() => navigate(['schemas'])}>
      {t.showAll}
    </Button>
  );
  return (
    <Page title={t.schemas} description={registry && t.registry(registry)} actions={registry && register}>
      <Toolbar>
        <FilterBox label={t.filter} value={search} onChange={list.setSearch} />
      </Toolbar>
      {scope && (
        <Notice tone="info" actions={showAll}>
          {scope}
        </Notice>
      )}
      <Loaded query={query}>{(data) => <Subjects data={data} list={list} isFiltered={!!(search || scope)} />}</Loaded>
      {isRegistering && <RegisterDialog onClose={() => setRegistering(false)} />}
    </Page>
  );
}

function Subjects({ data, list, isFiltered }: { data: Schema<'SubjectList'>; list: ListState; isFiltered: boolean }) {
  const [id] = useParam('id');
  const failure = data.subjects.find((row) => row.error)?.error;
  const none = (
    <Empty icon={FileBraces} title={t.none}>
      {t.noneHelp}
    </Empty>
  );
  return (
    <>
      {failure && (
        <Notice tone="warn" title={t.rowsFailed}>
          {failure}
        </Notice>
      )}
      <Table
        label={t.subjects}
        rows={data.subjects}
        rowKey={(row) => row.subject}
        list={list}
        total={data.all}
        empty={isFiltered ? <Empty title={common.noMatches} /> : none}
        columns={[
          {
            id: 'subject',
            header: t.subject,
            cell: (row) => (
              <Link to={['schemas', row.subject]} query={{ version: id && row.version }}>
                {row.subject}
              </Link>
            ),
          },
          {
            id: 'format',
            header: t.format,
            cell: (row) =>
              row.format ? <Badge>{FORMAT_NAMES[row.format]}</Badge> : <Badge tone="warn">{t.unavailable}</Badge>,
          },
          {
            id: 'topic',
            header: t.topic,
            secondary: true,
            wrap: true,
            cell: (row) => row.topic && <Link to={['topics', row.topic]}>{row.topic}</Link>,
          },
          { id: 'version', header: id ? t.version : t.latestVersion, numeric: true, cell: (row) => row.version },
          { id: 'id', header: t.schemaId, numeric: true, secondary: true, cell: (row) => row.id },
        ]}
      />
      {data.is_restricted && <p class="muted small">{t.restricted}</p>}
    </>
  );
}
