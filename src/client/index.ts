/**
 * The `gramme/client` entry point: the remote client, without any server code. It returns the same
 * `Store` as the `gramme` entry point.
 *
 * @example
 * ```ts
 * import { connect } from "gramme/client";
 *
 * await using db = await connect(["127.0.0.1:7411"]);
 * ```
 */
export { connect } from "./connect.ts";
export type { RemoteOptions } from "./remote/remote-options.ts";
export type { TlsFiles } from "../net/tls/credentials.ts";
export type { Store } from "./api/store.ts";
export type { Counter, CounterAddOptions } from "./api/collections/counter.ts";
export type { FieldMap } from "./api/collections/field-map.ts";
export type { MemberSet } from "./api/collections/member-set.ts";
export type { SortedSet } from "./api/collections/sorted-set.ts";
export type {
  AppendOptions,
  Stream,
  StreamEntry,
  StreamRetention,
  StreamSelection,
} from "./api/collections/stream.ts";
export type { ValueList } from "./api/collections/value-list.ts";
export type {
  CollectionReader,
  CollectionType,
  Member,
  MemberPage,
} from "./api/collections/collection-reader.ts";
export type {
  CollectionPage,
  OrderOptions,
  PageOptions,
  ScoreRange,
} from "./api/collections/page-options.ts";
export type {
  Bucket,
  ClearOptions,
  ConfigureOptions,
  CountOptions,
  DropOptions,
  ScanEntry,
} from "./api/buckets/bucket.ts";
export type { DynamoBucket, MergingBucket } from "./api/buckets/dynamo-bucket.ts";
export type { LinearizableBucket } from "./api/buckets/linearizable-bucket.ts";
export type {
  BucketGroup,
  DynamoOptions,
  MergeOptions,
  OpenBucket,
  OpenQueue,
  QuorumOptions,
} from "./api/buckets/bucket-group.ts";
export type {
  KeyPrefix,
  NoConditions,
  NoLevels,
  RangeKey,
  RangePrefix,
  SelectedKey,
  TuplePrefix,
} from "./api/type-parameters.ts";
export type { Scan, ScanOptions } from "./api/scan.ts";
export type { KeyRange, RangeEntry, RangeOptions } from "./api/range.ts";
export type {
  Change,
  ChangedMember,
  ChangeOfKey,
  ChangePosition,
  MembersChange,
  CounterChange,
  DeleteChange,
  Gap,
  PutChange,
} from "./api/change.ts";
export type {
  IndexDefinitionsOf,
  BackfillOptions,
  BackfillResult,
  IndexMatch,
  IndexPath,
  IndexRangeOptions,
  IndexReadOptions,
  IndexReadyOptions,
  IndexSelector,
  IndexStatus,
  IndexValue,
  IndexValues,
} from "./api/indexes/index-contract.ts";
export type {
  IndexRange,
  SecondaryIndex,
  TransactionIndex,
} from "./api/indexes/secondary-index.ts";
export type {
  IndexChanges,
  IndexDefinition,
  IndexDefinitions,
} from "../core/model/buckets/index-definition.ts";
export type { ChangeJob, ConsumeOptions, HandledChange } from "./api/handlers/handler-contract.ts";
export { JobError, type JobErrorOptions } from "./api/queues/job-error.ts";
export type { Queue } from "./api/queues/queue.ts";
export type {
  EnqueueOptions,
  FinalFailure,
  Job,
  JobFailure,
  JobInfo,
  JobState,
  JobTime,
  QueueOptions,
  ScheduleOptions,
  TransactionQueue,
  WorkOptions,
} from "./api/queues/queue-contract.ts";
export type { QueueStats } from "./api/queues/queue-stats.ts";
export type { Changes } from "./api/changes.ts";
export type { ChangeBatch, ChangesOptions, WatchOptions } from "./api/feed-contract.ts";
export type { JournalSettings } from "../core/model/buckets/catalogue.ts";
export type { Siblings, PutResult, Versioned } from "./api/single-key.ts";
export type {
  AtomicBatchCheck,
  AtomicBatchItem,
  AtomicBatchOptions,
  AtomicBatchResult,
} from "./api/atomic-batch.ts";
export type { StoreTransaction, Transaction, TransactionPutOptions } from "./api/transaction.ts";
export type {
  TransactionCounter,
  TransactionList,
  TransactionMap,
  TransactionSet,
  TransactionSortedSet,
  TransactionStream,
} from "./api/collections/transaction-collections.ts";
export type { BatchItem, BatchResult } from "./api/batch.ts";
export { DELETE } from "./api/update.ts";
export type { Updater } from "./api/update.ts";
export type {
  CallOptions,
  ChangeOptions,
  DeleteOptions,
  GetOptions,
  ConsistencyLevel,
  PutOptions,
  BatchOptions,
  ReadWriteOptions,
  TransactionOptions,
  UpdateOptions,
} from "./request/call-options.ts";
export { bytes, text } from "./request/codec.ts";
export type { Codec } from "./request/codec.ts";
export { json } from "./request/json-codec.ts";
export type {
  InputOf,
  JsonOptions,
  OutputOf,
  SchemaResult,
  StandardSchema,
} from "./request/json-codec.ts";
export { resolver } from "./request/resolver.ts";
export type { Resolver } from "./request/resolver.ts";
export { Context } from "./request/context.ts";
export { GrammeError } from "./request/gramme-error.ts";
export type { ErrorCode, IndexDuplicate, SchemaIssue } from "./request/gramme-error.ts";
export type { ThrottleReason } from "../core/retry/call-outcome.ts";
export type { Receipt } from "./request/receipt.ts";
export type { PlainKey, TupleKey, UserKey } from "./request/user-key.ts";
export type { ChangeView, LayoutView, NodeView } from "./api/layout-view.ts";
export type { NodeStatus, PeerStatus, AntiEntropyStatus } from "../core/node/reports/status.ts";
export type {
  BucketKind,
  BucketSettings,
  BucketSettingsChange,
  ConflictRule,
  DeclaredLevel,
  LimitPolicy,
  QuorumKind,
} from "../core/model/buckets/catalogue.ts";
