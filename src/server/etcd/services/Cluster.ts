/** The service `Cluster` of the etcd v3 protocol: the members, and changes of them. */
import * as Effect from "effect/Effect"
import * as Configuration from "../../../domain/Configuration.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import type { ChangeError } from "../../../services/RaftClient.ts"
import type { Status } from "../../../services/RaftNode.ts"
import { type Call, memberId } from "../Call.ts"
import * as Errors from "../Errors.ts"
import * as LocalState from "../LocalState.ts"
import * as Messages from "../Messages.ts"
import { type Method, unary } from "../Method.ts"
import type { Given, TypeOf } from "../Protobuf.ts"

type Member = Given<TypeOf<typeof Messages.Member>>

/** Finds the member with this numeric etcd id. */
export const findMember = (configuration: Configuration.Configuration, number: bigint): NodeId | undefined =>
  Configuration.members(configuration).find((id) => memberId(id) === number)

const listOf = (url: string | undefined): ReadonlyArray<string> => url === undefined ? [] : [url]

const peerUrl = ({ urlOf }: Pick<Call, "urlOf">, { addresses }: Configuration.Configuration, id: NodeId) =>
  urlOf(id) ?? addresses.get(id)

const describe = (call: Call, status: Status, configuration = status.configuration): ReadonlyArray<Member> =>
  Configuration.members(configuration).map((id) => ({
    ID: memberId(id),
    name: id,
    peerURLs: listOf(peerUrl(call, configuration, id)),
    clientURLs: listOf(id === status.id ? call.url : status.peers.find((peer) => peer.id === id)?.etcdUrl),
    isLearner: !Configuration.isVoter(configuration, id)
  }))

const memberList = unary({
  path: "/etcdserverpb.Cluster/MemberList",
  routes: ["/v3/cluster/member/list"],
  request: Messages.MemberListRequest,
  response: Messages.MemberListResponse,
  // No token is needed, because `etcdctl --cluster` lists the members without logging in.
  needs: undefined
}, ({ linearizable }, call) =>
  Effect.gen(function*() {
    if (linearizable) yield* call.catchUp
    const header = yield* LocalState.header(call)
    return { header, members: describe(call, yield* call.node.status) }
  }))

/** The error for a request that Titan doesn't support here. `message` says what to run instead. */
const unsupported = (message: string): Errors.EtcdError =>
  new Errors.EtcdError({ code: Errors.codes.unimplemented, message: `etcdserver: ${message}` })

const toOrigin = (url: string): string | undefined => {
  const parsed = URL.parse(url)
  return parsed === null || !/^https?:$/.test(parsed.protocol) ? undefined : parsed.origin
}

/** Returns the normalized URLs. Fails if the list is empty, or has an invalid URL. */
const checkUrls = (urls: ReadonlyArray<string>): Effect.Effect<ReadonlyArray<string>, Errors.EtcdError> => {
  const origins = urls.flatMap((url) => toOrigin(url) ?? [])
  return origins.length === 0 || origins.length < urls.length
    ? Effect.fail(Errors.memberBadUrls())
    : Effect.succeed(origins)
}

/**
 * Always fails, because etcd's request lacks the id that a Titan server needs. The error tells the
 * operator to start the new server with `--join`, so that it asks the cluster to add it.
 */
const memberAdd = unary({
  path: "/etcdserverpb.Cluster/MemberAdd",
  routes: ["/v3/cluster/member/add"],
  request: Messages.MemberAddRequest,
  response: Messages.MemberAddResponse,
  needs: "admin"
}, ({ isLearner, peerURLs }, call) =>
  Effect.gen(function*() {
    const urls = yield* checkUrls(peerURLs)
    const { configuration, id } = yield* call.node.status
    const known = new Set(Configuration.members(configuration).map((member) => peerUrl(call, configuration, member)))
    if (urls.some((url) => known.has(url))) return yield* Errors.peerUrlExists()
    const here = peerUrl(call, configuration, id) ?? "URL"
    return yield* unsupported(
      `a server joins a cluster of Titan by itself: start it with titan serve --id ID --peer ID=${
        urls[0]
      } --data-dir DIR --join ${here}${
        isLearner ? " --learner" : ""
      }, and the flags of the other servers for TLS, tokens and databases`
    )
  }))

const toError = (error: ChangeError): Errors.EtcdError => {
  if (error._tag !== "ChangeRefused") return Errors.from(error)
  switch (error.reason) {
    case "NotCaughtUp":
      return Errors.learnerNotReady()
    case "QuorumLost":
      return Errors.notEnoughStarted()
    case "NotReady":
    case "Pending":
      return new Errors.EtcdError({ code: Errors.codes.unavailable, message: `etcdserver: ${error.message}` })
    case "Invalid":
      return Errors.from(error)
  }
}

/**
 * Looks up the member with the numeric etcd id `ID`. Returns the member's Titan id, and this
 * server's status, whose configuration contains the member.
 */
const locate = Effect.fnUntraced(function*({ catchUp, node }: Call, ID: bigint) {
  const status = yield* node.status
  const id = findMember(status.configuration, ID)
  if (id !== undefined) return { status, id }
  // The member may have joined a moment ago, and this server may not know it yet.
  yield* catchUp
  const later = yield* node.status
  const found = findMember(later.configuration, ID)
  return found === undefined ? yield* Errors.memberNotFound() : { status: later, id: found }
})

/** Makes a change to the member `ID`, and returns the members after it. */
const change = (call: Call, ID: bigint, toChange: (id: NodeId) => Configuration.Change) =>
  Effect.gen(function*() {
    const { id, status } = yield* locate(call, ID)
    const next = yield* Effect.mapError(call.client.reconfigure([toChange(id)]), toError)
    return { header: yield* LocalState.header(call), members: describe(call, status, next) }
  })

const memberRemove = unary({
  path: "/etcdserverpb.Cluster/MemberRemove",
  routes: ["/v3/cluster/member/remove"],
  request: Messages.MemberRemoveRequest,
  response: Messages.MemberRemoveResponse,
  needs: "admin"
}, ({ ID }, call) => change(call, ID, (id) => ({ _tag: "Remove", id })))

const memberPromote = unary({
  path: "/etcdserverpb.Cluster/MemberPromote",
  routes: ["/v3/cluster/member/promote"],
  request: Messages.MemberPromoteRequest,
  response: Messages.MemberPromoteResponse,
  needs: "admin"
}, ({ ID }, call) =>
  Effect.gen(function*() {
    const { id, status } = yield* locate(call, ID)
    if (status.configuration.voters.includes(id)) return yield* Errors.memberNotLearner()
    return yield* change(call, ID, (learner) => ({ _tag: "Promote", id: learner }))
  }))

/**
 * Never changes a member's URL, and succeeds only if the member already has the requested one. To
 * change a URL, the operator restarts the server with the new one, and the server announces it.
 */
const memberUpdate = unary({
  path: "/etcdserverpb.Cluster/MemberUpdate",
  routes: ["/v3/cluster/member/update"],
  request: Messages.MemberUpdateRequest,
  response: Messages.MemberUpdateResponse,
  needs: "admin"
}, ({ ID, peerURLs }, call) =>
  Effect.gen(function*() {
    const urls = yield* checkUrls(peerURLs)
    const { id, status } = yield* locate(call, ID)
    if (urls.some((url) => url !== peerUrl(call, status.configuration, id))) {
      return yield* unsupported(
        `a server of Titan announces its new URL by itself: restart it with its data directory and its other flags, but with --peer ${id}=${
          urls[0]
        }`
      )
    }
    return { header: yield* LocalState.header(call), members: describe(call, status) }
  }))

export const methods: ReadonlyArray<Method> = [memberList, memberAdd, memberRemove, memberUpdate, memberPromote]
