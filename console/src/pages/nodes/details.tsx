// The tabs of a node: log directories, connections and log levels.
import { HardDrive, Pencil, Plug } from 'lucide';
import { useState } from 'preact/hooks';
import { change, type Schema, useQuery } from '../../api';
import { common, formatBytes, formatCount, useList, useParam } from '../../lib';
import {
  Badge,
  Card,
  ChangeButton,
  ChangeDialog,
  Empty,
  Facts,
  FilterBox,
  Loaded,
  Notice,
  Row,
  Select,
  Table,
  type Tone,
  Toolbar,
  Usage,
} from '../../ui';
import { DASH, PartitionLink } from './parts';
import { t } from './text';

const matches = (search: string, ...texts: string[]) =>
  texts.some((text) => text.toLowerCase().includes(search.trim().toLowerCase()));

function LogDir({ dir }: { dir: Schema<'NodeLogDir'> }) {
  const { path, error, total, free, largest } = dir;
  const title = (
    <Row>
      <span class="mono nodes-path">{path}</span>
      {error && <Badge tone="bad">{t.offline}</Badge>}
      {dir.is_cordoned && <Badge tone="warn">{t.cordoned}</Badge>}
    </Row>
  );
  if (error) {
    return (
      <Card title={title}>
        <Notice tone="bad" title={error}>
          {t.offlineFix}
        </Notice>
      </Card>
    );
  }
  const listed = largest.length < dir.replicas ? `. ${t.largestOnly(largest.length)}` : '';
  return (
    <Card flush title={title} description={t.dirFacts(dir.replicas, formatBytes(dir.size)) + listed}>
      {total != null && free != null && (
        <div class="nodes-inset">
          <Usage
            label={t.diskOf(path)}
            value={total - free}
            max={total}
            text={t.freeOf(formatBytes(free), formatBytes(total))}
          />
        </div>
      )}
      <Table
        label={t.largestIn(path)}
        rows={largest}
        rowKey={(row) => `${row.topic}-${row.partition}`}
        pageSize={10}
        defaultSort={{ sort: 'size', descending: true }}
        empty={<Empty title={t.noReplicas} icon={HardDrive} />}
        columns={[
          {
            id: 'partition',
            header: t.partition,
            sortBy: (row) => `${row.topic}-${row.partition}`,
            cell: (row) => (
              <>
                <PartitionLink {...row} /> {row.is_future && <Badge tone="info">{t.future}</Badge>}
              </>
            ),
          },
          {
            id: 'lag',
            header: t.lag,
            numeric: true,
            secondary: true,
            sortBy: (row) => row.offset_lag,
            cell: (row) => formatCount(row.offset_lag),
          },
          {
            id: 'size',
            header: t.size,
            numeric: true,
            sortBy: (row) => row.size,
            cell: (row) => formatBytes(row.size),
          },
        ]}
      />
    </Card>
  );
}

export function LogDirs({ id }: { id: number }) {
  const query = useQuery('/api/nodes/{id}/log-dirs', { id });
  return <Loaded query={query}>{(dirs) => dirs.map((dir) => <LogDir key={dir.path} dir={dir} />)}</Loaded>;
}

export function Connections({ id }: { id: number }) {
  const query = useQuery('/api/nodes/{id}/connections', { id });
  const list = useList({ sort: 'connections', descending: true });
  const report = query.data?.connections;
  const unlisted = report ? report.total - report.clients.reduce((sum, row) => sum + row.connections, 0) : 0;
  const text = (field: 'principal' | 'host' | 'listener', header: string) => ({
    id: field,
    header,
    secondary: true,
    wrap: field === 'principal',
    sortBy: (row: Schema<'ConnectedClient'>) => row[field],
    cell: (row: Schema<'ConnectedClient'>) => row[field] || DASH,
  });
  return (
    <>
      <Toolbar>
        <FilterBox label={t.filterConnections} value={list.search} onChange={list.setSearch} />
        {report && (
          <span class="muted nodes-count">
            {t.connectionTotal(report.total) + (unlisted > 0 ? t.unlisted(unlisted) : '')}
          </span>
        )}
      </Toolbar>
      <Loaded query={query}>
        {({ connections, missing }) =>
          connections ? (
            <Table
              label={t.connections}
              rows={connections.clients.filter((row) =>
                matches(list.search, row.client_id, row.software_name, row.principal, row.host, row.listener),
              )}
              rowKey={(row) => JSON.stringify({ ...row, connections: 0 })}
              list={list}
              empty={<Empty title={common.noMatches} />}
              columns={[
                {
                  id: 'client',
                  header: t.clientId,
                  sortBy: (row) => row.client_id,
                  cell: (row) => row.client_id || DASH,
                },
                {
                  id: 'software',
                  header: t.software,
                  secondary: true,
                  wrap: true,
                  sortBy: (row) => row.software_name,
                  cell: (row) => `${row.software_name} ${row.software_version}`.trim() || DASH,
                },
                text('principal', t.principal),
                text('host', t.host),
                text('listener', t.listener),
                {
                  id: 'connections',
                  header: t.connections,
                  numeric: true,
                  sortBy: (row) => row.connections,
                  cell: (row) => formatCount(row.connections),
                },
              ]}
            />
          ) : (
            <Card>
              <Empty title={t.noConnections} icon={Plug}>
                {missing?.reason === 'unsupported' ? t.noReport : missing?.detail}
              </Empty>
            </Card>
          )
        }
      </Loaded>
    </>
  );
}

type Logger = Schema<'LoggerLevel'>;

const LEVELS = ['FATAL', 'ERROR', 'WARN', 'INFO', 'DEBUG', 'TRACE'];
const LEVEL_OPTIONS = LEVELS.map((level) => ({ value: level, label: level }));
const isVerbose = (level: string) => level === 'DEBUG' || level === 'TRACE';
const toneOf = (level: string): Tone => (isVerbose(level) ? 'warn' : level === 'INFO' ? 'info' : 'neutral');

function LevelDialog({ id, logger, onClose }: { id: number; logger: Logger; onClose: () => void }) {
  const [level, setLevel] = useState(LEVELS.includes(logger.level) ? logger.level : 'INFO');
  return (
    <ChangeDialog
      title={t.changeLevelOf(logger.name)}
      action={t.changeLevel}
      run={(previewed) =>
        change('/api/nodes/{id}/loggers', { id }, { logger: logger.name, level: level || null }, previewed)
      }
      preview={() => (
        <>
          <Facts
            items={[
              [t.node, id],
              [t.logger, logger.name],
              [t.level, `${logger.level} → ${level || t.inherit}`],
            ]}
          />
          {isVerbose(level) && <Notice tone="warn">{t.verbose}</Notice>}
        </>
      )}
      done={t.levelChanged(logger.name)}
      onClose={onClose}
    >
      <Select
        label={t.level}
        hint={t.levelHint}
        value={level}
        onChange={setLevel}
        options={logger.name === 'root' ? LEVEL_OPTIONS : [...LEVEL_OPTIONS, { value: '', label: t.inherit }]}
      />
    </ChangeDialog>
  );
}

export function LogLevels({ id }: { id: number }) {
  const query = useQuery('/api/nodes/{id}/loggers', { id });
  const list = useList();
  const [level, setLevel] = useParam('level', '');
  const [editing, setEditing] = useState<Logger>();
  return (
    <>
      <Toolbar>
        <FilterBox label={t.filterLoggers} value={list.search} onChange={list.setSearch} />
        <Select
          hideLabel
          label={t.level}
          value={level}
          onChange={setLevel}
          options={[{ value: '', label: t.allLevels }, ...LEVEL_OPTIONS]}
        />
      </Toolbar>
      <Loaded query={query}>
        {(loggers) => (
          <Table
            label={t.logLevels}
            rows={loggers.filter((logger) => matches(list.search, logger.name) && (!level || logger.level === level))}
            rowKey={(logger) => logger.name}
            list={list}
            empty={<Empty title={loggers.length > 0 ? common.noMatches : t.noLoggers} />}
            columns={[
              {
                id: 'name',
                header: t.logger,
                sortBy: (logger) => logger.name,
                cell: (logger) => <span class="mono">{logger.name}</span>,
              },
              {
                id: 'level',
                header: t.level,
                sortBy: (logger) => LEVELS.indexOf(logger.level),
                cell: (logger) => <Badge tone={toneOf(logger.level)}>{logger.level}</Badge>,
              },
              {
                id: 'actions',
                header: '',
                actions: true,
                cell: (logger) => (
                  <ChangeButton
                    small
                    kind="ghost"
                    icon={Pencil}
                    label={t.changeLevelOf(logger.name)}
                    onClick={() => setEditing(logger)}
                  />
                ),
              },
            ]}
          />
        )}
      </Loaded>
      {editing && <LevelDialog id={id} logger={editing} onClose={() => setEditing(undefined)} />}
    </>
  );
}
