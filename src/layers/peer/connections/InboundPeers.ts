/**
 * Handles the servers that have called this one: decides whose messages are accepted, and delivers
 * those messages. All handling up to the delivery is synchronous, so messages reach the node in the
 * order in which they were sent. The only exception is the first message after its sender became a
 * member: that message waits until this server has stored the id of the sender's disk.
 *
 * Bad input harms only its own connection. A server of another cluster is refused with a reason,
 * and a malformed message is dropped while the rest of its batch is delivered.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import { randomUUID, type X509Certificate } from "node:crypto"
import { isDiskId, isNodeId, type NodeId } from "../../../domain/NodeId.ts"
import * as LogGate from "../../../services/observation/LogGate.ts"
import type { DiskId } from "../../../services/Storage.ts"
import * as Tls from "../../http/Tls.ts"
import * as Fragments from "../../wire/Fragments.ts"
import * as MessageCodec from "../../wire/MessageCodec.ts"
import * as MessageFrame from "../../wire/MessageFrame.ts"
import * as ClusterMismatch from "../ClusterMismatch.ts"
import { lostDataAdvice } from "../LostData.ts"
import { strangersMax } from "../PeerLimits.ts"
import { PeerInbox } from "./PeerInbox.ts"
import * as PeerRpc from "./PeerRpc.ts"

/** Quotes text that an unverified caller has sent, shortened and on one line. */
const quote = (text: string): string => JSON.stringify(text.slice(0, 64))

const refuse = (reason: PeerRpc.Refused["reason"], message: string) => new PeerRpc.Refused({ reason, message })

const checkPlaces = "Check the addresses, and whose data directory each server uses"

const otherLists = checkPlaces +
  ". A cluster's id is made of its name and its first list of servers: where that list has "
  + "grown, add the new servers (titan member add ID URL, or start them with --join URL); where two lists differ by mistake, even in spelling, correct them and start again; a "
  + "server that has voted by the wrong list needs an empty data directory"

const noDataAdvice = (id: NodeId): string => `${ClusterMismatch.wrongListAdvice(id)}. ${lostDataAdvice(id)}`

/**
 * Refuses a caller that has another cluster id. If the caller has an empty log, it learns from the
 * refusal that this cluster already exists (`ClusterChoice.ts`).
 */
const otherCluster = (inbox: PeerInbox["Service"], hello: PeerRpc.Greeting) => {
  const { clusterId, id } = inbox
  const from = quote(hello.from)
  const own = inbox.standing?.()
  const servers = inbox.servers?.() ?? []
  const isMember = own === "Member" && inbox.isMember?.(hello.from) === true
  // A member calls only members of its own cluster. So if the caller is a member of a cluster and
  // this server is not, the caller's cluster already lists this server's id. The message must then
  // not advise adding this server.
  const isOwnMember = own !== undefined && own !== "Member" && hello.standing === "Member"
  const advice = own === "Member" && hello.standing === "Member"
    ? ClusterMismatch.otherId({ id, clusterId }, { id: from, clusterId: hello.clusterId })
    : isMember
    ? `${checkPlaces}. The cluster of ${id} has a member ${from} already. ${noDataAdvice(hello.from)}`
    : isOwnMember
    ? `${checkPlaces}. The cluster of ${from} has a member ${id} already. ${noDataAdvice(id)}`
    : otherLists
  const message = `${id} belongs to cluster ${quote(clusterId)} and ${from} to ${quote(hello.clusterId)}. ${advice}${
    servers.length === 0 ? "" : `. The list of ${id} is ${servers.join(" ")}`
  }`
  return new PeerRpc.Refused({
    reason: "ClusterId",
    message,
    clusterId,
    servers,
    ...(own === undefined ? {} : { standing: own }),
    ...(isMember ? { isMember } : {})
  })
}

const greetingProblem = (
  inbox: PeerInbox["Service"],
  hello: PeerRpc.Greeting,
  certificate: X509Certificate | undefined
): PeerRpc.Refused | undefined => {
  const { clusterId, from, protocolVersion, to } = hello
  if (!isNodeId(from)) return refuse("Malformed", `${quote(from)} is not a valid server id`)
  if (inbox.isCertified && (certificate === undefined || !Tls.names(certificate, from))) {
    const whose = certificate === undefined
      ? "without a certificate"
      : `with a certificate that names ${Tls.named(certificate)}`
    return refuse(
      "Certificate",
      `${quote(from)} calls ${inbox.id} ${whose}: a server's certificate has its id as a DNS name`
    )
  }
  if (protocolVersion !== PeerRpc.protocolVersion) {
    return refuse(
      "ProtocolVersion",
      `${inbox.id} speaks peer protocol ${PeerRpc.protocolVersion} and ${quote(from)} speaks ${protocolVersion}: ` +
        "run the same version of Titan on both"
    )
  }
  if (clusterId !== inbox.clusterId) {
    return otherCluster(inbox, hello)
  }
  if (to !== inbox.id) {
    return (from === inbox.id && isNodeId(to) ? inbox.refuseOwnId?.(hello) : undefined)
      ?? refuse("Target", `this is ${inbox.id}, not ${quote(to)}: check the ids and the addresses of both`)
  }
  if (from === inbox.id) {
    return refuse("Self", `${inbox.id} cannot be called by another server of that name: give every server its own`)
  }
  return undefined
}

const unknownToken = refuse(
  "UnknownToken",
  "this conversation is over: a later one took its place, or the server restarted; " +
    "if it happens again and again, two processes run under one server's name"
)

/** The server that was given a token in the answer to its `Hello`, and the id of its disk. */
interface Caller {
  readonly from: NodeId
  readonly diskId: DiskId
  /** The highest feature level that the caller supports. */
  readonly level: number
  /** The address that the caller has reported. */
  readonly url: string | undefined
}

/**
 * Maximum log lines per minute about callers that are not servers of this cluster, because such
 * callers choose what they send and how often.
 */
const strangerLinesMax = 20

const makeBudget = () => {
  let beganMs = -Infinity
  let lines = 0
  return (nowMs: number): boolean => {
    if (nowMs - beganMs >= 60_000) {
      beganMs = nowMs
      lines = 0
    }
    return ++lines <= strangerLinesMax
  }
}

export interface InboundPeers {
  /**
   * Handles a caller's `Hello`. Returns the answer, with the token under which the caller's
   * messages are accepted. A later `Hello` of the same server invalidates that token.
   */
  readonly greet: (
    hello: PeerRpc.Greeting,
    certificate: X509Certificate | undefined
  ) => Effect.Effect<typeof PeerRpc.Hello.successSchema.Type, PeerRpc.Refused>
  /** Logs a caller that is not a server, or that cannot be understood. */
  readonly logStranger: (problem: string) => Effect.Effect<void>
  /** Logs a caller that was turned away before it said which server it is. */
  readonly logRejected: (address: string, problem: string) => Effect.Effect<void>
  /**
   * Delivers a frame of messages from the caller with this token. Returns `undefined` if they were
   * delivered at once, and otherwise the effect that finishes the work.
   */
  readonly receive: (token: string, messages: Uint8Array) => Effect.Effect<void, PeerRpc.Refused> | undefined
}

/** Returns a function that logs a caller's problem, and suppresses repetitions. */
const warning = (inbox: PeerInbox["Service"]) => {
  const isNews = LogGate.makeLogGate()
  const strangers = makeBudget()
  return (peer: string, text: string, problem: string) =>
    Effect.flatMap(
      Clock.currentTimeMillis,
      (nowMs) =>
        isNews(peer, problem, nowMs) && (!inbox.isStranger(peer) || strangers(nowMs))
          ? Effect.annotateLogs(Effect.logWarning(text), { node: inbox.id, peer, problem })
          : Effect.void
    )
}

export const make = (inbox: PeerInbox["Service"]): InboundPeers => {
  const warn = warning(inbox)
  // Neither map can grow without bound: each peer has at most one token, and only the latest
  // `strangersMax` callers that are not members keep theirs. `tokenOf` has the oldest token first.
  const tokenOf = new Map<NodeId, string>()
  const callers = new Map<string, Caller>()
  const fragments = new Fragments.Joiner()

  const end = (peer: NodeId): void => {
    callers.delete(tokenOf.get(peer) ?? "")
    tokenOf.delete(peer)
    fragments.forget(peer)
  }

  const open = (caller: Caller): string => {
    const token = randomUUID()
    end(caller.from)
    tokenOf.set(caller.from, token)
    callers.set(token, caller)
    const strangers = [...tokenOf.keys()].filter(inbox.isStranger)
    for (const oldest of strangers.slice(0, -strangersMax)) end(oldest)
    return token
  }

  const welcome = Effect.fnUntraced(function*(hello: PeerRpc.Greeting, certificate?: X509Certificate) {
    const problem = greetingProblem(inbox, hello, certificate)
    if (problem !== undefined) return yield* problem
    const { diskId = "", from, level = 0, url } = hello
    if (!isDiskId(diskId)) return yield* refuse("Malformed", `${from} did not say which disk it has`)
    const welcome = yield* inbox.greet(hello, diskId)
    return { token: open({ from, diskId, level, url }), ...welcome, joinsFragments: true }
  })

  const deliver = (from: NodeId, bytes: Uint8Array): Effect.Effect<void> | undefined => {
    const frame = Fragments.isFragment(bytes) ? fragments.add(from, bytes) : bytes
    if (frame === undefined) return undefined
    const messages = MessageFrame.decode(frame)
    if ("problem" in messages) return warn(from, "dropped malformed messages", messages.problem)
    inbox.heard?.(from, messages.length, frame.length)
    let problem: string | undefined
    for (const wire of messages) {
      const decoded = MessageCodec.fromWire(wire)
      if ("message" in decoded) inbox.deliver({ _tag: "Received", from, message: decoded.message })
      else problem ??= `${wire._tag}: ${decoded.problem}`
    }
    return problem === undefined ? undefined : warn(from, "dropped a malformed message", problem)
  }

  return {
    greet: (hello, certificate) =>
      Effect.tapError(
        welcome(hello, certificate),
        (refused) => warn(hello.from.slice(0, 64), "refused a server that called", refused.message)
      ),
    logStranger: (problem) =>
      warn("unknown", "closed a connection that did not start as a server's does", problem.slice(0, 200)),
    logRejected: (address, problem) => warn(address, "refused a caller that is not a server of the cluster", problem),
    receive: (token, messages) => {
      const caller = callers.get(token)
      if (caller === undefined) return Effect.fail(unknownToken)
      const { diskId, from, level, url } = caller
      const first = inbox.beforeHearing(from, diskId, level, url)
      if (first === undefined) return deliver(from, messages)
      return Effect.andThen(first, Effect.suspend(() => deliver(from, messages) ?? Effect.void))
    }
  }
}
