// The dialogs that delete a group, or its offsets in one topic.
import { change } from '../../api';
import { navigate } from '../../lib';
import { ChangeDialog, Facts } from '../../ui';
import { abridge, groupLabel } from './labels';
import { t } from './text';

interface Props {
  group: string;
  onClose: () => void;
}

export function DeleteGroupDialog({ group, onClose }: Props) {
  return (
    <ChangeDialog
      title={t.deleteGroupOf(groupLabel(group))}
      action={t.deleteGroup}
      danger
      run={(previewed) => change('/api/groups/{group}/delete', { group }, {}, previewed)}
      preview={({ topics, partitions }) => (
        <>
          <p>{t.deleteGroupEffect(partitions)}</p>
          {topics.length > 0 && <Facts items={[[t.topics, abridge(topics)]]} />}
        </>
      )}
      done={t.groupDeleted(groupLabel(group))}
      onDone={() => navigate(['groups'])}
      onClose={onClose}
    />
  );
}

export function DeleteOffsetsDialog({ group, topic, onClose }: Props & { topic: string }) {
  return (
    <ChangeDialog
      title={t.deleteOffsetsOf(topic)}
      action={t.deleteOffsets}
      danger
      run={(previewed) => change('/api/groups/{group}/offsets/delete', { group }, { topic }, previewed)}
      preview={({ partitions }) => <p>{t.deleteOffsetsEffect(partitions)}</p>}
      done={t.offsetsDeleted(topic)}
      onClose={onClose}
    />
  );
}
