// The title, cause and fix of each kind of problem.
import type { Schema } from '../../api';
import { defineText, formatBytes, formatCount, formatDuration } from '../../lib';
import { counted, listed } from './text';

export type Details = Schema<'ProblemDetails'>;
type Partitions = Schema<'AffectedPartitions'>;

export interface Wording {
  title: string;
  cause: string;
  fix: string;
}

type Wordings = { [Kind in Details['kind']]: (problem: Extract<Details, { kind: Kind }>) => Wording };

const sentences = (...parts: (string | false)[]) => parts.filter(Boolean).join(' ');

/** Joins the sentences for the brokers that are down, that have an offline replica and that lag, if there are any. */
const byBrokers = (partitions: Partitions, ...texts: ((ids: number[]) => string)[]) =>
  sentences(
    ...[partitions.down_brokers, partitions.failed_disk_brokers, partitions.lagging_brokers].map(
      (ids, at) => ids.length > 0 && (texts[at]?.(ids) ?? false),
    ),
  );

const repairCommand = ({ topic, partition }: Schema<'DamagedReplica'>) => `ottla repair -t ${topic} -p ${partition}`;

const are = (count: number) => (count === 1 ? 'is' : 'are');

const causes = (partitions: Partitions) =>
  byBrokers(
    partitions,
    (ids) => `${listed('Broker', ids)} ${are(ids.length)} down.`,
    (ids) => `Replicas on ${listed('broker', ids)} are offline: they are damaged, or their log directory has failed.`,
    (ids) => `Replicas on ${listed('broker', ids)} are out of sync, as after a restart or during a reassignment.`,
  );

const fixes = (partitions: Partitions) =>
  byBrokers(
    partitions,
    (ids) => `Start ${listed('broker', ids)}.`,
    (ids) => `See the other problems and the log of ${listed('broker', ids)}.`,
    (ids) => `If ${listed('broker', ids)} cannot catch up, check the disks, the network and replication throttles.`,
  );

const en: Wordings = {
  cluster_unavailable: ({ node, error }) => ({
    title: `Node ${node} cannot query the cluster`,
    cause: error,
    fix: 'Check this node’s log, or open the console of another node. This page keeps trying.',
  }),
  no_quorum: ({ voters, down, majority }) => ({
    title: 'There is no active controller',
    cause: sentences(
      `The metadata quorum needs ${majority} of its ${counted(voters.length, 'voter')} (${voters.join(', ')}).`,
      down.length > 0 && `${listed('Node', down)} ${are(down.length)} down.`,
      'Until then, no partition gets a new leader and no topic can be changed.',
    ),
    fix: 'Start the stopped controllers with their own disks. If they are running, check the network between them.',
  }),
  shared_address: ({ nodes, address }) => ({
    title: `${listed('Broker', nodes)} advertise the same address`,
    cause: `Clients reach only one of them at ${address}.`,
    fix: 'Give each its own advertised.listeners.',
  }),
  clients_refused: ({ node, error }) => ({
    title: `Broker ${node} refuses clients`,
    cause: error,
    fix: 'See the broker’s log, and check its certificates and security settings.',
  }),
  replica_damaged: ({ replica, stops_consumers }) => ({
    title: `${replica.topic}-${replica.partition} is damaged on broker ${replica.node}`,
    cause:
      replica.stuck_offset == null
        ? 'The broker is repairing it from the other replicas.'
        : sentences(
            `No running replica has a good copy of offset ${formatCount(replica.stuck_offset)}.`,
            stops_consumers && 'Consumers stop there.',
          ),
    fix:
      replica.stuck_offset == null
        ? 'Nothing is needed. If it happens again, check the disk.'
        : `${replica.awaited_brokers.length > 0 ? `Start ${listed('broker', replica.awaited_brokers)}` : 'Restore the file from a copy'}, or give up the damaged records with ${repairCommand(replica)}.`,
  }),
  more_replicas_damaged: ({ node, count }) => ({
    title: `Broker ${node} has ${counted(count, 'more damaged replica')}`,
    cause:
      'They are too many to list, belong to topics that you may not describe, or the broker’s release does not name them.',
    fix: 'See the broker’s log, or run ottla check.',
  }),
  group_stuck: ({ group, topic, partition, offset, seconds, period_ms, is_committed }) => ({
    title: is_committed ? `Group ${group} is stuck` : `Group ${group} may be stuck`,
    cause: sentences(
      is_committed
        ? `Its offset in ${topic}-${partition} has stayed at ${formatCount(offset)} for at least ${formatDuration(period_ms)}.`
        : `It has committed nothing in ${topic}-${partition}: it is stuck at offset ${formatCount(offset)}, or started at the end of the log.`,
      `That record is ${formatDuration(seconds * 1000)} old.`,
    ),
    fix: 'Look at the record, and for errors in the consumer’s log. To skip the record, stop the group and reset its offset.',
  }),
  partitions_offline: ({ partitions }) => ({
    title: `${counted(partitions.count, 'partition')} ${are(partitions.count)} offline`,
    cause: sentences(causes(partitions), 'Without a leader, a partition can be neither read nor written.'),
    fix: sentences(
      fixes({ ...partitions, lagging_brokers: [] }),
      partitions.lagging_brokers.length > 0 &&
        'If no in-sync replica can return, an unclean leader election restores service but may lose records.',
      partitions.down_brokers.length + partitions.failed_disk_brokers.length + partitions.lagging_brokers.length ===
        0 && 'Wait for the controller to elect a leader.',
    ),
  }),
  under_min_isr: ({ partitions }) => ({
    title: `${counted(partitions.count, 'partition')} ${are(partitions.count)} below min.insync.replicas`,
    cause: sentences(causes(partitions), 'Writes with acks=all fail.'),
    fix: sentences(fixes(partitions), 'Lowering min.insync.replicas accepts writes again, with less durability.'),
  }),
  under_replicated: ({ partitions, is_serving }) => ({
    title: `${counted(partitions.count, 'partition')} ${are(partitions.count)} under-replicated`,
    cause: sentences(
      causes(partitions),
      is_serving ? 'Reads and writes still work, with fewer copies.' : 'Reads or writes may fail.',
    ),
    fix: fixes(partitions),
  }),
  partitions_moving: ({ partitions }) => ({
    title: `${counted(partitions.count, 'partition')} ${are(partitions.count)} moving`,
    cause: `A reassignment is copying to ${listed('broker', partitions.lagging_brokers)}. The current replicas are in sync.`,
    fix: 'Nothing is needed. The Nodes page shows the progress.',
  }),
  moving_under_min_isr: ({ partitions }) => ({
    title: `A reassignment blocks writes to ${counted(partitions.count, 'partition')}`,
    cause:
      'min.insync.replicas is higher than the replication factor, and the new replica already counts. Writes with acks=all fail until it has caught up.',
    fix: 'Set the topic’s min.insync.replicas to its replication factor. That costs no durability.',
  }),
  tier_store_failing: ({ nodes, store, error }) => ({
    title: `${listed('Broker', nodes)} cannot use tiered storage`,
    cause: `Segments stay on disk, and reads of remote records may wait or fail. The error: ${error}`,
    fix: `Check that ${store} exists, is reachable with the configured credentials, and belongs to this cluster. Uploads resume by themselves.`,
  }),
  tier_metadata_loading: ({ nodes }) => ({
    title: `${listed('Broker', nodes)} ${are(nodes.length)} loading the metadata of tiered storage`,
    cause:
      'Uploads and remote reads wait until __remote_log_metadata has been read. That is normal just after a start.',
    fix: 'If it lasts, check that this topic is online and that the brokers’ principal may create, read and write it.',
  }),
  tier_partitions_failing: ({ partitions, error }) => ({
    title: `Tiered storage fails in ${counted(partitions.count, 'partition')}`,
    cause: error,
    fix: 'See the leader’s log, and run ottla tier verify. Restore the objects that it finds missing or corrupt. A failed read is reported until it succeeds, or for 10 minutes.',
  }),
  tier_upload_lag: ({ partitions, lag_bytes, lag_ms }) => ({
    title: `Uploads are behind in ${counted(partitions.count, 'partition')}`,
    cause: `Segments with ${formatBytes(lag_bytes)} have waited for up to ${formatDuration(lag_ms)}. They stay on disk until they are uploaded.`,
    fix: 'Check the store and the network. Raise remote.log.manager.copy.max.bytes.per.second or remote.log.manager.copier.thread.pool.size.',
  }),
  broker_down: ({ node, address, is_fenced, is_controller_up }) => ({
    title: `Broker ${node} is down`,
    cause: is_fenced
      ? `The controller has fenced it (${address}): it has stopped, is still starting, or cannot send heartbeats.`
      : `It does not respond at ${address}, and no controller has heard from it.`,
    fix: is_controller_up
      ? `Its controller runs, so check its log. If it is no longer a broker, run kafka-cluster.sh unregister --id ${node}.`
      : 'Check its process and its log, and start it. If it is gone for good, move its replicas and remove it.',
  }),
  broker_unreachable: ({ node, address, error }) => ({
    title: `This node cannot reach broker ${node}`,
    cause: `The broker is not fenced, but a request to ${address} failed: ${error}`,
    fix: 'Check that the broker is running and not overloaded, and that its advertised.listeners is reachable.',
  }),
  voters_down: ({ nodes, spare }) => ({
    title: `${listed('Controller', nodes)} ${are(nodes.length)} missing from the quorum`,
    cause: sentences(
      `Replication of the metadata log to ${listed('node', nodes)} has stopped.`,
      spare === 0 ? 'One more failure stops the quorum.' : `The quorum survives ${counted(spare, 'more failure')}.`,
    ),
    fix: `Start ${listed('node', nodes)}, and stop no other controller until then.`,
  }),
  disk_space: ({ node, disk }) => ({
    title: `A disk of node ${node} is ${{ full: 'full', low: 'nearly full', ok: 'filling up' }[disk.level]}`,
    cause: sentences(
      `${disk.dirs.join(', ')}: ${formatBytes(disk.free_bytes)} of ${formatBytes(disk.total_bytes)} free.`,
      disk.level === 'full'
        ? 'Produce requests are rejected, and resume when there is space.'
        : disk.full_in_seconds != null && `At this rate it is full in ${formatDuration(disk.full_in_seconds * 1000)}.`,
    ),
    fix: 'Delete topics or records, lower retention.ms or retention.bytes, or enlarge the disk.',
  }),
  directory_offline: ({ node, dir }) => ({
    title: `A log directory of node ${node} is offline`,
    cause: `${dir} had an I/O error or was unmounted, so its replicas are not served.`,
    fix: 'Find the error in the node’s log, repair or replace the disk, and restart the node.',
  }),
  directory_stalled: ({ node, dir }) => ({
    title: `A disk of node ${node} is not responding`,
    cause: `A read, write or fsync in ${dir} is taking longer than ottla.disk.stall.ms.`,
    fix: 'Check the disk with dmesg and iostat. Leadership moves to other in-sync replicas where possible.',
  }),
  lag_growing: ({ group, records, seconds, growth, period_ms, has_members }) => ({
    title: `Group ${group} is falling behind`,
    cause: sentences(
      `Its lag grew by ${counted(growth, 'record')} in ${formatDuration(period_ms)}, to ${formatCount(records)}.`,
      `The oldest unconsumed record is ${formatDuration(seconds * 1000)} old.`,
      has_members ? 'Its consumers are stuck, or slower than the producers.' : 'It has no members.',
    ),
    fix: has_members
      ? 'Check the consumers for errors and repeated rebalances. Add consumers, up to the number of partitions.'
      : 'Start its consumers, or delete the group if it is no longer used.',
  }),
  more_lag_growing: ({ groups }) => ({
    title: `${counted(groups, 'more group')} ${are(groups)} falling behind`,
    cause: 'Many groups at once suggest a burst of records, or a failure that their consumers share.',
    fix: 'Compare the throughput chart with the groups’ lag.',
  }),
  node_notice: ({ node, text }) => ({
    title: `Node ${node} reports a warning`,
    cause: text,
    fix: 'See the node’s log for details.',
  }),
  mixed_versions: ({ versions }) => ({
    title: 'The nodes run different versions',
    cause: `Versions in use: ${versions.join(', ')}. That is normal during a rolling upgrade.`,
    fix: 'Finish the upgrade, one node at a time.',
  }),
};

const causesKo = (partitions: Partitions) =>
  byBrokers(
    partitions,
    (ids) => `${ids.join(', ')}번 브로커가 중단되었습니다.`,
    (ids) => `${ids.join(', ')}번 브로커의 복제본이 손상되었거나 로그 디렉터리 장애로 오프라인입니다.`,
    (ids) => `${ids.join(', ')}번 브로커의 복제본이 뒤처져 있습니다. 재시작 직후나 재할당 중에는 정상입니다.`,
  );

const fixesKo = (partitions: Partitions) =>
  byBrokers(
    partitions,
    (ids) => `${ids.join(', ')}번 브로커를 시작하세요.`,
    (ids) => `${ids.join(', ')}번 브로커의 다른 문제와 로그를 확인하세요.`,
    (ids) => `${ids.join(', ')}번 브로커가 따라잡지 못하면 디스크, 네트워크, 복제 스로틀을 확인하세요.`,
  );

const ko: Wordings = {
  cluster_unavailable: ({ node, error }) => ({
    title: `${node}번 노드가 클러스터를 조회하지 못합니다`,
    cause: error,
    fix: '이 노드의 로그를 확인하거나 다른 노드의 콘솔을 여세요. 이 페이지는 계속 다시 시도합니다.',
  }),
  no_quorum: ({ voters, down, majority }) => ({
    title: '활성 컨트롤러가 없습니다',
    cause: sentences(
      `메타데이터 쿼럼에는 투표자 ${voters.length}개(${voters.join(', ')}) 중 ${majority}개가 필요합니다.`,
      down.length > 0 && `${down.join(', ')}번 노드가 중단되었습니다.`,
      '복구될 때까지 파티션 리더를 새로 선출하거나 토픽을 변경할 수 없습니다.',
    ),
    fix: '중단된 컨트롤러를 원래 디스크로 시작하세요. 이미 실행 중이라면 컨트롤러 사이의 네트워크를 확인하세요.',
  }),
  shared_address: ({ nodes, address }) => ({
    title: `${nodes.join(', ')}번 브로커가 같은 주소를 알립니다`,
    cause: `클라이언트는 ${address}에서 그중 하나에만 접속합니다.`,
    fix: '브로커마다 다른 advertised.listeners를 설정하세요.',
  }),
  clients_refused: ({ node, error }) => ({
    title: `${node}번 브로커가 클라이언트를 거부합니다`,
    cause: error,
    fix: '브로커의 로그를 보고 인증서와 보안 설정을 확인하세요.',
  }),
  replica_damaged: ({ replica, stops_consumers }) => ({
    title: `${replica.node}번 브로커의 ${replica.topic}-${replica.partition} 복제본이 손상되었습니다`,
    cause:
      replica.stuck_offset == null
        ? '브로커가 다른 복제본에서 복구하고 있습니다.'
        : sentences(
            `실행 중인 어느 복제본에도 오프셋 ${formatCount(replica.stuck_offset)}의 온전한 사본이 없습니다.`,
            stops_consumers && '컨슈머는 그 위치에서 멈춥니다.',
          ),
    fix:
      replica.stuck_offset == null
        ? '조치할 필요가 없습니다. 반복되면 디스크를 점검하세요.'
        : `${replica.awaited_brokers.length > 0 ? `${replica.awaited_brokers.join(', ')}번 브로커를 시작하거나` : '사본에서 파일을 복원하거나'}, ${repairCommand(replica)} 명령으로 손상된 레코드를 포기하세요.`,
  }),
  more_replicas_damaged: ({ node, count }) => ({
    title: `${node}번 브로커에 손상된 복제본이 ${formatCount(count)}개 더 있습니다`,
    cause: '수가 너무 많거나, 조회 권한이 없는 토픽이거나, 브로커의 버전이 이름을 보고하지 않아 나열하지 않았습니다.',
    fix: '브로커의 로그를 확인하거나 ottla check를 실행하세요.',
  }),
  group_stuck: ({ group, topic, partition, offset, seconds, period_ms, is_committed }) => ({
    title: is_committed ? `${group} 그룹이 멈춰 있습니다` : `${group} 그룹이 멈춰 있을 수 있습니다`,
    cause: sentences(
      is_committed
        ? `${topic}-${partition}의 오프셋이 ${formatDuration(period_ms)} 이상 ${formatCount(offset)}에 머물러 있습니다.`
        : `${topic}-${partition}에 커밋한 적이 없습니다. 오프셋 ${formatCount(offset)}에서 멈췄거나 로그의 끝에서 시작했습니다.`,
      `이 레코드는 ${formatDuration(seconds * 1000)} 전에 기록되었습니다.`,
    ),
    fix: '레코드와 컨슈머 로그의 오류를 확인하세요. 레코드를 건너뛰려면 그룹을 중지하고 오프셋을 재설정하세요.',
  }),
  partitions_offline: ({ partitions }) => ({
    title: `파티션 ${formatCount(partitions.count)}개가 오프라인입니다`,
    cause: sentences(causesKo(partitions), '리더가 없는 파티션은 읽거나 쓸 수 없습니다.'),
    fix: sentences(
      fixesKo({ ...partitions, lagging_brokers: [] }),
      partitions.lagging_brokers.length > 0 &&
        '동기화된 복제본을 되살릴 수 없다면 언클린 리더 선출로 복구할 수 있지만, 레코드가 유실될 수 있습니다.',
      partitions.down_brokers.length + partitions.failed_disk_brokers.length + partitions.lagging_brokers.length ===
        0 && '컨트롤러가 리더를 선출할 때까지 기다리세요.',
    ),
  }),
  under_min_isr: ({ partitions }) => ({
    title: `파티션 ${formatCount(partitions.count)}개가 min.insync.replicas에 미달합니다`,
    cause: sentences(causesKo(partitions), 'acks=all 쓰기가 실패합니다.'),
    fix: sentences(fixesKo(partitions), 'min.insync.replicas를 낮추면 다시 쓸 수 있지만 내구성이 떨어집니다.'),
  }),
  under_replicated: ({ partitions, is_serving }) => ({
    title: `파티션 ${formatCount(partitions.count)}개의 복제가 부족합니다`,
    cause: sentences(
      causesKo(partitions),
      is_serving ? '사본은 줄었지만 읽기와 쓰기는 계속됩니다.' : '읽기나 쓰기가 실패할 수 있습니다.',
    ),
    fix: fixesKo(partitions),
  }),
  partitions_moving: ({ partitions }) => ({
    title: `파티션 ${formatCount(partitions.count)}개가 이동 중입니다`,
    cause: `재할당으로 ${partitions.lagging_brokers.join(', ')}번 브로커에 복사하고 있습니다. 기존 복제본은 동기화되어 있습니다.`,
    fix: '조치할 필요가 없습니다. 진행 상황은 노드 페이지에서 볼 수 있습니다.',
  }),
  moving_under_min_isr: ({ partitions }) => ({
    title: `재할당 때문에 파티션 ${formatCount(partitions.count)}개에 쓸 수 없습니다`,
    cause:
      'min.insync.replicas가 복제 계수보다 크고, 새 복제본도 이미 계산에 포함됩니다. 새 복제본이 따라잡을 때까지 acks=all 쓰기가 실패합니다.',
    fix: '토픽의 min.insync.replicas를 복제 계수와 같게 설정하세요. 내구성은 떨어지지 않습니다.',
  }),
  tier_store_failing: ({ nodes, store, error }) => ({
    title: `${nodes.join(', ')}번 브로커가 계층형 스토리지를 사용하지 못합니다`,
    cause: `세그먼트가 디스크에 남고, 원격 레코드 읽기는 대기하거나 실패할 수 있습니다. 오류: ${error}`,
    fix: `${store} 저장소가 있는지, 설정한 자격 증명으로 접근할 수 있는지, 이 클러스터의 것인지 확인하세요. 업로드는 자동으로 재개됩니다.`,
  }),
  tier_metadata_loading: ({ nodes }) => ({
    title: `${nodes.join(', ')}번 브로커가 계층형 스토리지의 메타데이터를 읽고 있습니다`,
    cause: '__remote_log_metadata를 다 읽을 때까지 업로드와 원격 읽기가 대기합니다. 시작 직후에는 정상입니다.',
    fix: '오래 지속되면 이 토픽이 온라인인지, 브로커에 이 토픽의 생성, 읽기, 쓰기 권한이 있는지 확인하세요.',
  }),
  tier_partitions_failing: ({ partitions, error }) => ({
    title: `파티션 ${formatCount(partitions.count)}개에서 계층형 스토리지 오류가 발생했습니다`,
    cause: error,
    fix: '리더의 로그를 확인하고 ottla tier verify를 실행하세요. 없거나 손상되었다고 나온 객체는 복원하세요. 실패한 읽기는 다시 성공할 때까지, 최대 10분 동안 표시됩니다.',
  }),
  tier_upload_lag: ({ partitions, lag_bytes, lag_ms }) => ({
    title: `파티션 ${formatCount(partitions.count)}개의 업로드가 밀려 있습니다`,
    cause: `${formatBytes(lag_bytes)}의 세그먼트가 최대 ${formatDuration(lag_ms)} 동안 대기 중입니다. 업로드될 때까지 디스크에 남습니다.`,
    fix: '저장소와 네트워크를 확인하세요. remote.log.manager.copy.max.bytes.per.second 또는 remote.log.manager.copier.thread.pool.size를 높이세요.',
  }),
  broker_down: ({ node, address, is_fenced, is_controller_up }) => ({
    title: `${node}번 브로커가 중단되었습니다`,
    cause: is_fenced
      ? `컨트롤러가 이 브로커(${address})를 펜싱했습니다. 종료되었거나, 아직 시작 중이거나, 하트비트를 보내지 못하고 있습니다.`
      : `${address}에서 응답하지 않으며 컨트롤러와도 통신하지 않습니다.`,
    fix: is_controller_up
      ? `이 노드의 컨트롤러는 실행 중이니 로그를 확인하세요. 더 이상 브로커가 아니라면 kafka-cluster.sh unregister --id ${node} 명령을 실행하세요.`
      : '프로세스와 로그를 확인하고 다시 시작하세요. 복구할 수 없다면 복제본을 옮긴 뒤 브로커를 제거하세요.',
  }),
  broker_unreachable: ({ node, address, error }) => ({
    title: `이 노드에서 ${node}번 브로커에 접속할 수 없습니다`,
    cause: `브로커가 펜싱되지는 않았지만 ${address}에 보낸 요청이 실패했습니다: ${error}`,
    fix: '브로커가 과부하 없이 실행 중인지, advertised.listeners 주소에 접속할 수 있는지 확인하세요.',
  }),
  voters_down: ({ nodes, spare }) => ({
    title: `${nodes.join(', ')}번 컨트롤러가 쿼럼에서 빠져 있습니다`,
    cause: sentences(
      '이 노드로의 메타데이터 로그 복제가 멈췄습니다.',
      spare === 0 ? '장애가 하나 더 나면 쿼럼이 멈춥니다.' : `쿼럼은 ${spare}개의 추가 장애를 견딥니다.`,
    ),
    fix: `${nodes.join(', ')}번 노드를 시작하고, 그때까지 다른 컨트롤러를 중지하지 마세요.`,
  }),
  disk_space: ({ node, disk }) => ({
    title: `${node}번 노드의 디스크가 ${{ full: '가득 찼습니다', low: '거의 찼습니다', ok: '빠르게 차고 있습니다' }[disk.level]}`,
    cause: sentences(
      `${disk.dirs.join(', ')}: ${formatBytes(disk.total_bytes)} 중 ${formatBytes(disk.free_bytes)} 남음.`,
      disk.level === 'full'
        ? '공간이 생길 때까지 Produce 요청이 거부됩니다.'
        : disk.full_in_seconds != null &&
            `지금 속도라면 ${formatDuration(disk.full_in_seconds * 1000)} 뒤에 가득 찹니다.`,
    ),
    fix: '토픽이나 레코드를 삭제하거나, retention.ms 또는 retention.bytes를 낮추거나, 디스크를 늘리세요.',
  }),
  directory_offline: ({ node, dir }) => ({
    title: `${node}번 노드의 로그 디렉터리가 오프라인입니다`,
    cause: `${dir}에서 I/O 오류가 났거나 마운트가 해제되어 그 안의 복제본을 사용할 수 없습니다.`,
    fix: '노드의 로그에서 오류를 확인하고, 디스크를 수리하거나 교체한 뒤 노드를 재시작하세요.',
  }),
  directory_stalled: ({ node, dir }) => ({
    title: `${node}번 노드의 디스크가 응답하지 않습니다`,
    cause: `${dir}의 읽기, 쓰기 또는 fsync가 ottla.disk.stall.ms보다 오래 걸리고 있습니다.`,
    fix: 'dmesg와 iostat으로 디스크를 확인하세요. 가능한 경우 리더십은 동기화된 다른 복제본으로 넘어갑니다.',
  }),
  lag_growing: ({ group, records, seconds, growth, period_ms, has_members }) => ({
    title: `${group} 그룹이 점점 뒤처지고 있습니다`,
    cause: sentences(
      `랙이 ${formatDuration(period_ms)} 동안 ${formatCount(growth)}개 늘어 ${formatCount(records)}개가 되었습니다.`,
      `읽지 않은 가장 오래된 레코드는 ${formatDuration(seconds * 1000)} 전에 기록되었습니다.`,
      has_members ? '컨슈머가 멈췄거나 프로듀서보다 느립니다.' : '멤버가 없습니다.',
    ),
    fix: has_members
      ? '컨슈머의 오류와 반복되는 리밸런스를 확인하세요. 컨슈머는 파티션 수까지 늘릴 수 있습니다.'
      : '컨슈머를 시작하거나, 더 이상 쓰지 않는 그룹이라면 삭제하세요.',
  }),
  more_lag_growing: ({ groups }) => ({
    title: `그 밖에 그룹 ${formatCount(groups)}개가 뒤처지고 있습니다`,
    cause: '여러 그룹이 함께 뒤처진다면 레코드가 급증했거나 컨슈머들에 공통된 장애가 있을 수 있습니다.',
    fix: '처리량 차트와 그룹의 랙을 비교해 보세요.',
  }),
  node_notice: ({ node, text }) => ({
    title: `${node}번 노드의 경고`,
    cause: text,
    fix: '자세한 내용은 노드의 로그를 확인하세요.',
  }),
  mixed_versions: ({ versions }) => ({
    title: '노드의 버전이 서로 다릅니다',
    cause: `사용 중인 버전: ${versions.join(', ')}. 롤링 업그레이드 중에는 정상입니다.`,
    fix: '한 번에 한 노드씩 업그레이드를 마치세요.',
  }),
};

const wordings = defineText(en, ko);

export const wordingOf = (problem: Details) => (wordings[problem.kind] as (problem: Details) => Wording)(problem);
