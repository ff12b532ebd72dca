// The configuration of a topic or a node, with its editing.
import { EyeOff, Lock, Pencil, Plus, Undo2 } from 'lucide';
import { Fragment } from 'preact';
import { useState } from 'preact/hooks';
import { get, useAsync } from '../../api';
import { common, useParam } from '../../lib';
import {
  Badge,
  ChangeButton,
  Empty,
  Facts,
  FilterBox,
  Icon,
  Loaded,
  Row,
  Segmented,
  Stack,
  Table,
  Toolbar,
} from '../../ui';
import { type Entry, isEditable, type Owner, ResetDialog, resettable, SetDialog } from './dialogs';
import { t } from './text';
import { ConfigValue } from './value';
import './style.css';

type Source = Entry['source'];

const PRECEDENCE: Source[] = ['topic', 'group', 'broker', 'brokers', 'file', 'unknown', 'default'];

const byPrecedence = (a: Entry, b: Entry) =>
  PRECEDENCE.indexOf(a.source) - PRECEDENCE.indexOf(b.source) || a.name.localeCompare(b.name, 'en');

/** A topic inherits from whichever broker describes it, which need not be this node. */
const sourceLabel = ({ kind }: Owner, source: Source) =>
  kind === 'topic' && source === 'broker' ? t.brokerOverride : t.sources[source];

/** Keeps the entries that contain every word. Those that match by key come first. */
function search(entries: Entry[], text: string): Entry[] {
  const words = text.toLowerCase().split(/\s+/);
  const matches = (within: string) => words.every((word) => within.toLowerCase().includes(word));
  const byText = ({ name, value, meaning }: Entry) =>
    !matches(name) && matches(`${name} ${value ?? ''} ${meaning ?? ''}`);
  return [...entries.filter(({ name }) => matches(name)), ...entries.filter(byText)];
}

function Key({ entry }: { entry: Entry }) {
  return (
    <div class="configs-key">
      <span class="configs-name">
        <span class="mono">
          {entry.name.split(/(?<=\.)/).map((part, at) => (
            <Fragment key={at}>
              {part}
              <wbr />
            </Fragment>
          ))}
        </span>
        {!isEditable(entry) && <Icon icon={Lock} label={t.readOnly} />}
        {entry.is_sensitive && <Icon icon={EyeOff} label={t.sensitive} />}
      </span>
      <span class="configs-meaning muted small secondary">{entry.meaning}</span>
    </div>
  );
}

function Details({ owner, entry }: { owner: Owner; entry: Entry }) {
  const levels = entry.synonyms.map(({ name, value, source }) => (
    <div key={`${source} ${name}`}>
      {sourceLabel(owner, source)}: <span class="mono">{name}</span> ={' '}
      <ConfigValue name={name} value={value} secret={entry.is_sensitive} />
    </div>
  ));
  return (
    <>
      {entry.meaning && <p>{entry.meaning}</p>}
      <Facts
        items={[
          [t.type, entry.type],
          levels.length > 0 ? [t.precedence, levels] : [t.source, sourceLabel(owner, entry.source)],
          !isEditable(entry) && [t.readOnly, t.readOnlyHint],
        ]}
      />
    </>
  );
}

/** `name` is the topic's name or the node's ID. The address keeps `search` and `show`. */
export function ConfigTable(owner: Owner) {
  const [kind, name] = [owner.kind, String(owner.name)];
  const query = useAsync(`configs ${kind} ${name}`, (signal) =>
    kind === 'topic'
      ? get('/api/topics/{topic}/configs', { topic: name }, signal)
      : get('/api/nodes/{node}/configs', { node: name }, signal),
  );
  const [text, setText] = useParam('search');
  const [show, setShow] = useParam('show', 'all');
  const [dialog, setDialog] = useState<{ set?: Entry; reset?: Entry }>();
  const isShown = (entry: Entry) => (show === 'changed' ? !entry.is_default : show !== 'editable' || isEditable(entry));
  const views = [
    { value: 'all', label: common.all },
    { value: 'changed', label: t.changed },
    ...(kind === 'node' ? [{ value: 'editable', label: t.editable }] : []),
  ];
  const actions = (entry: Entry) => (
    <Row>
      {resettable(owner, entry).length > 0 && (
        <ChangeButton
          small
          kind="ghost"
          icon={Undo2}
          label={t.resetKey(entry.name)}
          onClick={() => setDialog({ reset: entry })}
        />
      )}
      {isEditable(entry) && (
        <ChangeButton
          small
          kind="ghost"
          icon={Pencil}
          label={t.editKey(entry.name)}
          onClick={() => setDialog({ set: entry })}
        />
      )}
    </Row>
  );
  const source = (entry: Entry) =>
    entry.is_default ? (
      <span class="muted">{t.sources.default}</span>
    ) : (
      <Badge tone={resettable(owner, entry).length > 0 ? 'info' : 'neutral'}>{sourceLabel(owner, entry.source)}</Badge>
    );
  const close = () => setDialog(undefined);
  return (
    <Stack>
      <Toolbar>
        <FilterBox label={t.filter} value={text} onChange={setText} />
        <Segmented label={t.show} hideLabel value={show} onChange={setShow} options={views} />
        <span class="spacer" />
        {kind === 'node' && (
          <ChangeButton icon={Plus} disabled={!query.data} onClick={() => setDialog({})}>
            {t.setKey}
          </ChangeButton>
        )}
      </Toolbar>
      <Loaded query={query}>
        {(entries) => (
          <Table
            key={`${show} ${text}`}
            label={t.configuration}
            rows={search(entries.filter(isShown).sort(byPrecedence), text)}
            rowKey={(entry) => entry.name}
            empty={<Empty title={common.noMatches} />}
            expand={(entry) => <Details owner={owner} entry={entry} />}
            columns={[
              { id: 'key', header: t.key, sortBy: (entry) => entry.name, cell: (entry) => <Key entry={entry} /> },
              {
                id: 'value',
                header: common.value,
                wrap: true,
                cell: (entry) => (
                  <div class="configs-value">
                    <ConfigValue name={entry.name} value={entry.value} secret={entry.is_sensitive} />
                  </div>
                ),
              },
              {
                id: 'source',
                header: t.source,
                secondary: true,
                sortBy: (entry) => PRECEDENCE.indexOf(entry.source),
                cell: source,
              },
              { id: 'actions', header: common.actions, actions: true, cell: actions },
            ]}
          />
        )}
      </Loaded>
      {dialog?.reset && <ResetDialog owner={owner} entry={dialog.reset} onClose={close} />}
      {dialog && !dialog.reset && (
        <SetDialog owner={owner} entry={dialog.set} entries={query.data ?? []} onClose={close} />
      )}
    </Stack>
  );
}
