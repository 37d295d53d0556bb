// The JSON of the console's API. `null` is unknown: the user lacks a right, or a broker is down.

/** A 64-bit integer in decimal digits, which a JavaScript number cannot hold. */
type Int64Text = string;

type QueryParameters = Record<string, string | number | null | undefined>;

interface ListPageJson<Item> {
  items: Item[];
  total: number;
  page: number;
  size: number;
  warnings: string[];
}

interface LoginSessionJson {
  loginRequired: boolean;
  mechanisms: string[];
  user: string | null;
  canReadRecords: boolean;
  recordsDisabledReason: string | null;
  canWrite: boolean;
  unavailableReason: string | null;
  passwordInClear: boolean;
  nodeId: number | null;
  version: string;
}

/** The lists have ids of nodes. */
interface HealthJson {
  /** What the node's metadata comes from, if that does not respond. */
  lost: { source: "quorum" | "zookeeper"; ageMs: number } | null;
  lacksController: boolean;
  down: number[];
  /** The metadata lists them as alive, but they have just not responded. */
  silent: number[];
  offlineDirectory: number[];
  fullDisk: number[];
  stalledDisk: number[];
  /** Their in-sync followers have not fetched records that are about a second old. */
  waitingLeaders: number[];
  /** The in-sync followers of those partitions. */
  awaitedFollowers: number[];
  /** They give no offset of a partition that they lead. */
  failingLeaders: number[];
  /** The controller keeps it out of the ISRs for being slow. */
  demoted: number[];
  /** How long it took to replicate records, and how long the others took. */
  demotion: { delayUs: number; othersDelayUs: number } | null;
  /** What the controller's balancer is doing, unless it is off. The text continues "The balancer". */
  balancer: { text: string; needsOperator: boolean } | null;
  /** Topics with an error of tiered storage on this node. */
  failingTiered: string[];
  silentVoters: number[];
  /** Voters that are no brokers: those with a full disk, and those that have not described theirs. */
  fullVoters: number[];
  uncheckedVoters: number[];
  silentObservers: number[];
  withoutZooKeeper: number[];
  /** Without one of these the quorum would have no majority. */
  neededVoters: number[];
  /** Live brokers whose disks or partitions this user cannot check. */
  unchecked: number[];
  /** Whether the node may not describe the quorum. */
  isQuorumUnchecked: boolean;
}

interface ClusterJson {
  /** Of the topics that the user may not describe. */
  hasHiddenProblems: boolean;
  clusterId: string | null;
  controllerId: number | null;
  nodeId: number;
  mode: "standalone" | "zookeeper" | "kraft";
  brokers: number;
  brokersDown: number;
  topics: number;
  partitions: number;
  underReplicated: number;
  underMinIsr: number;
  offline: number;
  sizeBytes: Int64Text | null;
  /** Of this node. */
  setAside: { topic: string; partition: number; path: string | null; sizeBytes: Int64Text }[];
  setAsideTotal: number;
  warnings: string[];
}

interface LogDirectoryJson {
  isFull: boolean;
  path: string;
  error: string | null;
  sizeBytes: Int64Text;
  totalBytes: Int64Text | null;
  usableBytes: Int64Text | null;
}

interface BrokerJson {
  id: number;
  host: string | null;
  port: number | null;
  rack: string | null;
  isUp: boolean;
  isController: boolean;
  isThisNode: boolean;
  leaders: number;
  replicas: number;
  outOfSync: number;
  isInSync: boolean;
  hasOffline: boolean;
  isSafeToStop: boolean;
  sizeBytes: Int64Text | null;
  logDirs: LogDirectoryJson[];
}

interface BrokerDetailJson extends BrokerJson {
  stopRisks: { topic: string; partition: number; reason: string; blocks: boolean }[];
  stopRisksTotal: number;
}

interface QuorumReplicaJson {
  id: number;
  logEndOffset: Int64Text | null;
  lag: Int64Text | null;
  sinceFetchMs: number | null;
  sinceCaughtUpMs: number | null;
}

interface QuorumJson {
  leaderId: number;
  epoch: number;
  highWatermark: Int64Text | null;
  voters: QuorumReplicaJson[];
  observers: QuorumReplicaJson[];
}

interface ConfigEntryJson {
  name: string;
  value: string | null;
  source: "topic" | "broker" | "cluster" | "file" | "default" | "unknown";
  isSensitive: boolean;
  isReadOnly: boolean;
}

interface MissingBrokerJson {
  broker: number;
  cause: "unsupported" | "starting" | "noResponse";
  error: string | null;
}

/** A response with rates that the brokers have reported. */
interface ReportedJson {
  /** The brokers whose share it lacks. */
  missing: MissingBrokerJson[];
}

interface MetricHistoryJson extends ReportedJson {
  intervalMs: number;
  times: number[];
  /** The series `brokers` says how many of the reporting brokers have each point. */
  series: Record<string, (number | null)[]>;
  reportingBrokers: number;
}

type TrafficTable = "brokers" | "shards" | "topics" | "partitions" | "clients" | "users";

/** Per second. */
interface RatesJson {
  bytesIn: number;
  bytesOut: number;
  recordsIn: number;
  recordsOut: number;
  requests: number;
  errors: number;
  throttleMs: number;
}

interface TrafficJson extends ReportedJson {
  /** The end of the interval. It and the total are null if no broker has reported. */
  endMs: number | null;
  intervalMs: number;
  total: RatesJson | null;
  rows: Record<TrafficTable, number>;
  hidesOtherUsers: boolean;
}

/** It has the names of its table. A row of clients or users without names is the sum of those beyond the limit. */
interface TrafficRowJson extends RatesJson {
  broker?: number;
  shard?: number;
  topic?: string;
  partition?: number;
  user?: string;
  clientId?: string;
  busy?: number;
}

interface ProgressJson {
  lagSeconds: number;
  isLowerBound: boolean;
  /** In records per second. */
  writeRate: number;
  readRate: number;
  /** Null if the lag does not shrink. */
  catchUpSeconds: number | null;
}

interface LagJson {
  lag: Int64Text | null;
  /** The records of partitions without a committed offset, which are no part of the lag. */
  recordsWithoutCommit: Int64Text;
}

interface TopicJson extends LagJson {
  name: string;
  isInternal: boolean;
  partitions: number;
  replicationFactor: number;
  /** Those with a replica. */
  brokers: number[];
  underReplicated: number;
  offline: number;
  records: Int64Text | null;
  sizeBytes: Int64Text | null;
  bytesIn: number | null;
  groups: number | null;
}

interface TopicDetailJson extends TopicJson, ReportedJson {
  id: string | null;
  cleanupPolicy: string | null;
  retentionMs: Int64Text | null;
  retentionBytes: Int64Text | null;
  minInsyncReplicas: number | null;
  /** Null unless the topic is tiered and the user may see its settings. */
  tiering: { remoteBytes: Int64Text | null; error: string | null } | null;
  can: { read: boolean; write: boolean; alter: boolean; alterConfigs: boolean; delete: boolean };
  warnings: string[];
}

interface PartitionJson {
  partition: number;
  leader: number | null;
  replicas: number[];
  isr: number[];
  offlineReplicas: number[];
  startOffset: Int64Text | null;
  endOffset: Int64Text | null;
  records: Int64Text | null;
  sizeBytes: Int64Text | null;
}

interface TieredPartitionJson {
  partition: number;
  leader: number | null;
  startOffset: Int64Text | null;
  localStartOffset: Int64Text | null;
  lastTieredOffset: Int64Text | null;
  endOffset: Int64Text | null;
  remoteBytes: Int64Text | null;
  /** Null unless this node leads the partition. */
  uncopied: {
    bytes: Int64Text;
    closedSegments: number;
    ageMs: number | null;
    reason: string | null;
    reasonText: string | null;
    error: string | null;
  } | null;
}

interface GroupJson extends LagJson {
  name: string;
  state: string;
  type: string;
  protocolType: string;
  coordinator: number;
  members: number;
  topics: string[];
  topicCount: number;
  progress: ProgressJson | null;
  /** These three are about the partitions of its topics, and those that store its state. */
  offline: number;
  underMinIsr: number;
  brokers: number[];
}

interface GroupDetailJson extends GroupJson, ReportedJson {
  assignor: string;
  offsetsDigest: string;
  lagByTopic: ({ topic: string; partitions: number; progress: ProgressJson | null } & LagJson)[];
  warnings: string[];
}

interface GroupOffsetJson extends LagJson {
  topic: string;
  partition: number;
  committedOffset: Int64Text | null;
  endOffset: Int64Text | null;
  members: number;
  memberId: string | null;
  clientId: string | null;
  host: string | null;
}

interface GroupMemberJson extends LagJson {
  memberId: string;
  instanceId: string | null;
  clientId: string;
  host: string;
  partitions: number;
  assignment: { topic: string; partitions: number[] }[];
  processId: string | null;
  activeTasks: TasksJson | null;
  standbyTasks: TasksJson | null;
}

interface TasksJson {
  count: number;
  listed: { subtopology: string; partitions: number[] }[];
}

/** A key, a value, or the value of a header. */
interface RecordBytesJson {
  encoding: "text" | "base64";
  data: string;
  size: number;
  isTruncated: boolean;
  /** The content as JSON. `schema` is an id of the registry, or the name of an internal record. */
  decoded?: { format: string; schema: string | null; json: string; isTruncated: boolean };
  /** Why it is not decoded, or only as a number. */
  decodeError?: string;
}

interface RecordJson {
  partition: number;
  offset: Int64Text;
  timestamp: number | null;
  timestampType: "create" | "append";
  key: RecordBytesJson | null;
  value: RecordBytesJson | null;
  headers: { key: string; value: RecordBytesJson | null }[];
  headerCount: number;
  compression: string;
  /** An undecided transaction is open, or follows an open one in its partition. */
  transaction: "committed" | "aborted" | "undecided" | null;
  producerId: Int64Text | null;
}

interface RecordPageJson {
  records: RecordJson[];
  cursor: string | null;
  tailCursor: string;
  /** Reads forwards from the present end. Unlike a tail, it skips nothing. */
  laterCursor: string;
  isAtEnd: boolean;
  stoppedBy: "limit" | "end" | "bytes" | "time";
  scannedRecords: number;
  scannedBytes: number;
  skipped: Int64Text;
  warnings: string[];
}

interface ReassignmentJson {
  topic: string;
  partition: number;
  replicas: number[];
  adding: number[];
  removing: number[];
  isr: number[];
  sizeBytes: Int64Text | null;
  copiedBytes: Int64Text | null;
  progress: number | null;
}

interface AclJson {
  principal: string;
  host: string;
  resourceType: string;
  patternType: string;
  resourceName: string;
  operation: string;
  permission: string;
}

interface ClientQuotaJson {
  entity: { type: string; name: string | null }[];
  values: { name: string; value: number }[];
}

interface OffsetResetJson {
  topicId: string | null;
  offsets: { partition: number; from: Int64Text | null; to: Int64Text }[];
}

/** The responses of GET requests, by their path below `api/`. */
interface ApiGetResponses {
  session: LoginSessionJson;
  health: HealthJson;
  cluster: ClusterJson;
  brokers: ListPageJson<BrokerJson>;
  broker: BrokerDetailJson;
  "broker/configs": ListPageJson<ConfigEntryJson>;
  history: MetricHistoryJson;
  traffic: TrafficJson;
  "traffic/rows": ListPageJson<TrafficRowJson> & ReportedJson;
  topics: ListPageJson<TopicJson> & ReportedJson;
  topic: TopicDetailJson;
  "topic/configs": ListPageJson<ConfigEntryJson>;
  "topic/partitions": ListPageJson<PartitionJson>;
  "topic/tiering": ListPageJson<TieredPartitionJson>;
  groups: ListPageJson<GroupJson> & ReportedJson;
  group: GroupDetailJson;
  "group/offsets": ListPageJson<GroupOffsetJson>;
  "group/members": ListPageJson<GroupMemberJson>;
  record: RecordJson;
  quorum: { quorum: QuorumJson | null; unavailableReason: string | null };
  reassignments: ListPageJson<ReassignmentJson> & { sizeBytes: Int64Text; copiedBytes: Int64Text };
  acls: ListPageJson<AclJson> & { isEnabled: boolean };
  quotas: ListPageJson<ClientQuotaJson>;
}

/** The responses of POST requests. */
interface ApiPostResponses {
  login: LoginSessionJson & { sessionKey: string };
  logout: LoginSessionJson;
  records: RecordPageJson;
  "topics/create": object;
  "topic/delete": object;
  "topic/add-partitions": object;
  "topic/alter-configs": object;
  "topic/produce": { partition: number; offset: Int64Text };
  "group/reset-offsets": OffsetResetJson;
  "group/commit-offsets": object;
  "group/delete": object;
}
