/** The messages of the etcd v3 protocol, with the numbers of their fields. */
import {
  bytes,
  choice,
  declare,
  declareEnum,
  flag,
  int64,
  list,
  type Message,
  message,
  oneOf,
  text,
  type TypeOf,
  uint32,
  uint64
} from "./Protobuf.ts"

export const ResponseHeader = declare("ResponseHeader", () => ({
  cluster_id: uint64(1),
  member_id: uint64(2),
  revision: int64(3),
  raft_term: uint64(4)
}))

const header = message(1, () => ResponseHeader)

/** A response that only says that the request has succeeded. */
const confirmation = (name: string) => declare(name, () => ({ header }))
const withoutFields = (name: string) => declare(name, () => ({}))

export const KeyValue = declare("KeyValue", () => ({
  key: bytes(1),
  create_revision: int64(2),
  mod_revision: int64(3),
  version: int64(4),
  value: bytes(5),
  lease: int64(6)
}))
export type KeyValue = TypeOf<typeof KeyValue>

const EventType = declareEnum("EventType", ["PUT", "DELETE"])

export const Event = declare("Event", () => ({
  type: choice(1, EventType),
  kv: message(2, () => KeyValue),
  prev_kv: message(3, () => KeyValue)
}))

const SortOrder = declareEnum("SortOrder", ["NONE", "ASCEND", "DESCEND"])
export const SortTarget = declareEnum("SortTarget", ["KEY", "VERSION", "CREATE", "MOD", "VALUE"])

export const RangeRequest = declare("RangeRequest", () => ({
  key: bytes(1),
  range_end: bytes(2),
  limit: int64(3),
  revision: int64(4),
  sort_order: choice(5, SortOrder),
  sort_target: choice(6, SortTarget),
  serializable: flag(7),
  keys_only: flag(8),
  count_only: flag(9),
  min_mod_revision: int64(10),
  max_mod_revision: int64(11),
  min_create_revision: int64(12),
  max_create_revision: int64(13)
}))
export type RangeRequest = TypeOf<typeof RangeRequest>

export const RangeResponse = declare("RangeResponse", () => ({
  header,
  kvs: list(message(2, () => KeyValue)),
  more: flag(3),
  count: int64(4)
}))
export type RangeResponse = TypeOf<typeof RangeResponse>

export const PutRequest = declare("PutRequest", () => ({
  key: bytes(1),
  value: bytes(2),
  lease: int64(3),
  prev_kv: flag(4),
  ignore_value: flag(5),
  ignore_lease: flag(6)
}))
export type PutRequest = TypeOf<typeof PutRequest>

export const PutResponse = declare("PutResponse", () => ({ header, prev_kv: message(2, () => KeyValue) }))
export type PutResponse = TypeOf<typeof PutResponse>

export const DeleteRangeRequest = declare("DeleteRangeRequest", () => ({
  key: bytes(1),
  range_end: bytes(2),
  prev_kv: flag(3)
}))
export type DeleteRangeRequest = TypeOf<typeof DeleteRangeRequest>

export const DeleteRangeResponse = declare("DeleteRangeResponse", () => ({
  header,
  deleted: int64(2),
  prev_kvs: list(message(3, () => KeyValue))
}))
export type DeleteRangeResponse = TypeOf<typeof DeleteRangeResponse>

const CompareResult = declareEnum("CompareResult", ["EQUAL", "GREATER", "LESS", "NOT_EQUAL"])
const CompareTarget = declareEnum("CompareTarget", ["VERSION", "CREATE", "MOD", "VALUE", "LEASE"])

export const Compare = declare("Compare", () => ({
  result: choice(1, CompareResult),
  target: choice(2, CompareTarget),
  key: bytes(3),
  target_union: oneOf({
    version: int64(4),
    create_revision: int64(5),
    mod_revision: int64(6),
    value: bytes(7),
    lease: int64(8)
  }),
  range_end: bytes(64)
}))
export type Compare = TypeOf<typeof Compare>

type Case<Name, T> = { readonly case: Name; readonly value: T }
type None = { readonly case: undefined; readonly value?: undefined }

/** Transactions may contain transactions, so their types have to be written out. */
export interface RequestOp {
  readonly request:
    | Case<"requestRange", RangeRequest>
    | Case<"requestPut", PutRequest>
    | Case<"requestDeleteRange", DeleteRangeRequest>
    | Case<"requestTxn", TxnRequest>
    | None
}

export interface TxnRequest {
  readonly compare: ReadonlyArray<Compare>
  readonly success: ReadonlyArray<RequestOp>
  readonly failure: ReadonlyArray<RequestOp>
}

export const RequestOp: Message<RequestOp> = declare("RequestOp", () => ({
  request: oneOf({
    request_range: message(1, () => RangeRequest),
    request_put: message(2, () => PutRequest),
    request_delete_range: message(3, () => DeleteRangeRequest),
    request_txn: message(4, () => TxnRequest)
  })
})) as Message<unknown> as Message<RequestOp>

export const TxnRequest: Message<TxnRequest> = declare("TxnRequest", () => ({
  compare: list(message(1, () => Compare)),
  success: list(message(2, () => RequestOp)),
  failure: list(message(3, () => RequestOp))
}))

export interface ResponseOp {
  readonly response:
    | Case<"responseRange", RangeResponse>
    | Case<"responsePut", PutResponse>
    | Case<"responseDeleteRange", DeleteRangeResponse>
    | Case<"responseTxn", TxnResponse>
    | None
}

export interface TxnResponse {
  readonly header: TypeOf<typeof ResponseHeader> | undefined
  readonly succeeded: boolean
  readonly responses: ReadonlyArray<ResponseOp>
}

export const ResponseOp: Message<ResponseOp> = declare("ResponseOp", () => ({
  response: oneOf({
    response_range: message(1, () => RangeResponse),
    response_put: message(2, () => PutResponse),
    response_delete_range: message(3, () => DeleteRangeResponse),
    response_txn: message(4, () => TxnResponse)
  })
})) as Message<unknown> as Message<ResponseOp>

export const TxnResponse: Message<TxnResponse> = declare("TxnResponse", () => ({
  header,
  succeeded: flag(2),
  responses: list(message(3, () => ResponseOp))
}))

export const CompactionRequest = declare("CompactionRequest", () => ({ revision: int64(1), physical: flag(2) }))
export type CompactionRequest = TypeOf<typeof CompactionRequest>
export const CompactionResponse = confirmation("CompactionResponse")

const FilterType = declareEnum("FilterType", ["NOPUT", "NODELETE"])

export const WatchCreateRequest = declare("WatchCreateRequest", () => ({
  key: bytes(1),
  range_end: bytes(2),
  start_revision: int64(3),
  progress_notify: flag(4),
  filters: list(choice(5, FilterType)),
  prev_kv: flag(6),
  watch_id: int64(7),
  fragment: flag(8)
}))
export type WatchCreateRequest = TypeOf<typeof WatchCreateRequest>

const WatchCancelRequest = declare("WatchCancelRequest", () => ({ watch_id: int64(1) }))
const WatchProgressRequest = withoutFields("WatchProgressRequest")

export const WatchRequest = declare("WatchRequest", () => ({
  request_union: oneOf({
    create_request: message(1, () => WatchCreateRequest),
    cancel_request: message(2, () => WatchCancelRequest),
    progress_request: message(3, () => WatchProgressRequest)
  })
}))
export type WatchRequest = TypeOf<typeof WatchRequest>

export const WatchResponse = declare("WatchResponse", () => ({
  header,
  watch_id: int64(2),
  created: flag(3),
  canceled: flag(4),
  compact_revision: int64(5),
  cancel_reason: text(6),
  fragment: flag(7),
  events: list(message(11, () => Event))
}))
export type WatchResponse = TypeOf<typeof WatchResponse>

export const LeaseGrantRequest = declare("LeaseGrantRequest", () => ({ TTL: int64(1), ID: int64(2) }))
export const LeaseGrantResponse = declare("LeaseGrantResponse", () => ({
  header,
  ID: int64(2),
  TTL: int64(3),
  error: text(4)
}))
export const LeaseRevokeRequest = declare("LeaseRevokeRequest", () => ({ ID: int64(1) }))
export const LeaseRevokeResponse = confirmation("LeaseRevokeResponse")
export const LeaseKeepAliveRequest = declare("LeaseKeepAliveRequest", () => ({ ID: int64(1) }))
export const LeaseKeepAliveResponse = declare("LeaseKeepAliveResponse", () => ({ header, ID: int64(2), TTL: int64(3) }))
export const LeaseTimeToLiveRequest = declare("LeaseTimeToLiveRequest", () => ({ ID: int64(1), keys: flag(2) }))
export const LeaseTimeToLiveResponse = declare("LeaseTimeToLiveResponse", () => ({
  header,
  ID: int64(2),
  TTL: int64(3),
  grantedTTL: int64(4),
  keys: list(bytes(5))
}))
export const LeaseLeasesRequest = withoutFields("LeaseLeasesRequest")
const LeaseStatus = declare("LeaseStatus", () => ({ ID: int64(1) }))
export const LeaseLeasesResponse = declare("LeaseLeasesResponse", () => ({
  header,
  leases: list(message(2, () => LeaseStatus))
}))

export const Member = declare("Member", () => ({
  ID: uint64(1),
  name: text(2),
  peerURLs: list(text(3)),
  clientURLs: list(text(4)),
  isLearner: flag(5)
}))
const members = list(message(2, () => Member))

export const MemberAddRequest = declare("MemberAddRequest", () => ({ peerURLs: list(text(1)), isLearner: flag(2) }))
export const MemberAddResponse = declare("MemberAddResponse", () => ({
  header,
  member: message(2, () => Member),
  members: list(message(3, () => Member))
}))
export const MemberRemoveRequest = declare("MemberRemoveRequest", () => ({ ID: uint64(1) }))
export const MemberRemoveResponse = declare("MemberRemoveResponse", () => ({ header, members }))
export const MemberUpdateRequest = declare("MemberUpdateRequest", () => ({ ID: uint64(1), peerURLs: list(text(2)) }))
export const MemberUpdateResponse = declare("MemberUpdateResponse", () => ({ header, members }))
export const MemberListRequest = declare("MemberListRequest", () => ({ linearizable: flag(1) }))
export const MemberListResponse = declare("MemberListResponse", () => ({ header, members }))
export const MemberPromoteRequest = declare("MemberPromoteRequest", () => ({ ID: uint64(1) }))
export const MemberPromoteResponse = declare("MemberPromoteResponse", () => ({ header, members }))

const AlarmType = declareEnum("AlarmType", ["NONE", "NOSPACE", "CORRUPT"])
const AlarmAction = declareEnum("AlarmAction", ["GET", "ACTIVATE", "DEACTIVATE"])
export const AlarmRequest = declare("AlarmRequest", () => ({
  action: choice(1, AlarmAction),
  memberID: uint64(2),
  alarm: choice(3, AlarmType)
}))
const AlarmMember = declare("AlarmMember", () => ({ memberID: uint64(1), alarm: choice(2, AlarmType) }))
export const AlarmResponse = declare("AlarmResponse", () => ({ header, alarms: list(message(2, () => AlarmMember)) }))

export const StatusRequest = withoutFields("StatusRequest")
export const StatusResponse = declare("StatusResponse", () => ({
  header,
  version: text(2),
  dbSize: int64(3),
  leader: uint64(4),
  raftIndex: uint64(5),
  raftTerm: uint64(6),
  raftAppliedIndex: uint64(7),
  errors: list(text(8)),
  dbSizeInUse: int64(9),
  isLearner: flag(10)
}))
export const DefragmentRequest = withoutFields("DefragmentRequest")
export const DefragmentResponse = confirmation("DefragmentResponse")
export const HashRequest = withoutFields("HashRequest")
export const HashResponse = declare("HashResponse", () => ({ header, hash: uint32(2) }))
export const HashKVRequest = declare("HashKVRequest", () => ({ revision: int64(1) }))
export const HashKVResponse = declare("HashKVResponse", () => ({
  header,
  hash: uint32(2),
  compact_revision: int64(3)
}))
export const SnapshotRequest = withoutFields("SnapshotRequest")
export const SnapshotResponse = declare(
  "SnapshotResponse",
  () => ({ header, remaining_bytes: uint64(2), blob: bytes(3) })
)
export const MoveLeaderRequest = declare("MoveLeaderRequest", () => ({ targetID: uint64(1) }))
export const MoveLeaderResponse = confirmation("MoveLeaderResponse")

export const AuthenticateRequest = declare("AuthenticateRequest", () => ({ name: text(1), password: text(2) }))
export const AuthenticateResponse = declare("AuthenticateResponse", () => ({ header, token: text(2) }))

export const AuthStatusRequest = withoutFields("AuthStatusRequest")
export const AuthStatusResponse = declare("AuthStatusResponse", () => ({
  header,
  enabled: flag(2),
  authRevision: uint64(3)
}))

export const AuthUserListRequest = withoutFields("AuthUserListRequest")
export const AuthUserListResponse = declare("AuthUserListResponse", () => ({ header, users: list(text(2)) }))
export const AuthUserGetRequest = declare("AuthUserGetRequest", () => ({ name: text(1) }))
export const AuthUserGetResponse = declare("AuthUserGetResponse", () => ({ header, roles: list(text(2)) }))
export const AuthRoleListRequest = withoutFields("AuthRoleListRequest")
export const AuthRoleListResponse = declare("AuthRoleListResponse", () => ({ header, roles: list(text(2)) }))
const PermissionType = declareEnum("PermissionType", ["READ", "WRITE", "READWRITE"])
const Permission = declare("Permission", () => ({
  permType: choice(1, PermissionType),
  key: bytes(2),
  range_end: bytes(3)
}))
export const AuthRoleGetRequest = declare("AuthRoleGetRequest", () => ({ role: text(1) }))
export const AuthRoleGetResponse = declare("AuthRoleGetResponse", () => ({
  header,
  perm: list(message(2, () => Permission))
}))
export const AuthDisableRequest = withoutFields("AuthDisableRequest")
export const AuthDisableResponse = confirmation("AuthDisableResponse")

export const LockRequest = declare("LockRequest", () => ({ name: bytes(1), lease: int64(2) }))
export const LockResponse = declare("LockResponse", () => ({ header, key: bytes(2) }))
export const UnlockRequest = declare("UnlockRequest", () => ({ key: bytes(1) }))
export const UnlockResponse = confirmation("UnlockResponse")

export const LeaderKey = declare("LeaderKey", () => ({ name: bytes(1), key: bytes(2), rev: int64(3), lease: int64(4) }))
export type LeaderKey = TypeOf<typeof LeaderKey>
export const CampaignRequest = declare("CampaignRequest", () => ({ name: bytes(1), lease: int64(2), value: bytes(3) }))
export const CampaignResponse = declare("CampaignResponse", () => ({ header, leader: message(2, () => LeaderKey) }))
export const ProclaimRequest = declare(
  "ProclaimRequest",
  () => ({ leader: message(1, () => LeaderKey), value: bytes(2) })
)
export const ProclaimResponse = confirmation("ProclaimResponse")
export const LeaderRequest = declare("LeaderRequest", () => ({ name: bytes(1) }))
export const LeaderResponse = declare("LeaderResponse", () => ({ header, kv: message(2, () => KeyValue) }))
export const ResignRequest = declare("ResignRequest", () => ({ leader: message(1, () => LeaderKey) }))
export const ResignResponse = confirmation("ResignResponse")

const HealthStatus = declareEnum("HealthStatus", ["UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN"])
export const HealthCheckRequest = declare("HealthCheckRequest", () => ({ service: text(1) }))
export const HealthCheckResponse = declare("HealthCheckResponse", () => ({ status: choice(1, HealthStatus) }))
