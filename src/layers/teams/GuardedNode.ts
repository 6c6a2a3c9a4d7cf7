/**
 * Wraps a node, so that each request is checked against the rights of a token. The client protocol,
 * the HTTP API, the etcd port and the dashboard send their requests through it, so that all of them
 * get the same decision.
 *
 * The state machine names the role that a request needs (`roleFor`). If the token is limited to
 * parts of the data, the machine must also permit the request (`permit`). The node then counts the
 * request against that token's share of the server's resources. All clients of one limited token
 * form a *team* (`Teams.ts`).
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Stream from "effect/Stream"
import type { GuardedNode } from "../../services/client/GuardedRequests.ts"
import { Forbidden, type Role } from "../../services/errors/RaftErrors.ts"
import { foreignLeasePart } from "../../services/errors/Refusal.ts"
import * as Reply from "../../services/machine/encoding/Reply.ts"
import * as Packs from "../../services/machine/interface/Packs.ts"
import type { RequestKind } from "../../services/machine/interface/Requests.ts"
import * as RequiredRoles from "../../services/machine/interface/RequiredRoles.ts"
import * as Rights from "../../services/machine/interface/Rights.ts"
import { CurrentOrigin, type Fairness } from "../../services/node/Fairness.ts"
import type { Service } from "../../services/node/NodeService.ts"
import type { OwnedRequests } from "../../services/node/requests/NodeRequests.ts"
import { FairReads } from "./FairReads.ts"
import { Shares, type Team } from "./Teams.ts"
import { visibleStatus } from "./VisibleStatus.ts"
import { WritePacing } from "./WritePacing.ts"

export type { GuardedNode }

export const fairness: Fairness = {
  shares: () => new Shares(),
  writes: (parts) => new WritePacing(parts),
  reads: (now) => new FairReads(now)
}

/**
 * The permissions of a token. A token with `rights` is *limited*: it may use only the parts of the
 * data that those rights name. Without `rights`, the role applies to all data.
 */
export interface Holder {
  readonly name: string
  readonly role: Role
  readonly rights?: ReadonlyArray<Rights.Right>
}

const isLimited = (holder: Holder): holder is Holder & Rights.Caller => holder.rights !== undefined

export const teamOf = (holder: Holder | undefined): Team =>
  holder !== undefined && isLimited(holder) ? holder.name : undefined

/**
 * Returns the refusal for a token that lacks a role. For a limited token, the refusal always has
 * the field `part`, so that clients can tell it from the refusal of an invalid token.
 */
export const lacksRole = (holder: Holder | undefined, needed: Role): Forbidden =>
  holder === undefined || !isLimited(holder)
    ? new Forbidden({ needed })
    : new Forbidden({ needed, part: `the data of this request, but this token has no right with this role` })

/**
 * Checks that a token has the role `needed` for all data. Returns the refusal, or `undefined` if it
 * has the role.
 */
export const refusalOfAll = (holder: Holder | undefined, needed: Role): Forbidden | undefined => {
  if (holder === undefined) return new Forbidden({ needed })
  const hasRole = Rights.includes(holder.role, needed)
  if (!isLimited(holder)) return hasRole ? undefined : new Forbidden({ needed })
  // A limited token never has the role `admin`, even if its rights cover all data.
  return hasRole && needed !== "admin" && Rights.coverEverything(holder.rights, needed)
    ? undefined
    : Rights.needsEverything(needed)
}

/** Returns true if a token has the role for at least one part of the data. */
export const hasSomewhere = (holder: Holder | undefined, needed: Role): holder is Holder =>
  holder !== undefined && Rights.includes(holder.role, needed) &&
  (!isLimited(holder) || Rights.coverSomething(holder.rights, needed))

const usualRole = RequiredRoles.roleFor({})

/**
 * Decides whether the token may send `request`. Returns the refusal, or else the bytes to pass to
 * the node, which the state machine may have rewritten.
 */
const decide = (
  { permit, roleFor = usualRole }: Pick<Service, "permit" | "roleFor">,
  holder: Holder | undefined,
  kind: RequestKind,
  request: Uint8Array
): Uint8Array | Forbidden => {
  const needed = roleFor(kind, request)
  if (!hasSomewhere(holder, needed)) return lacksRole(holder, needed)
  if (!isLimited(holder) || Rights.coverEverything(holder.rights, needed)) return request
  return permit?.(kind, request, holder, needed) ?? Rights.needsEverything(needed)
}

type Decide = (request: Uint8Array) => Uint8Array | Forbidden

/** Skips the parts of a pack that the token may not send as they are. They then come alone. */
const decidePack = (
  node: Pick<Service, "permit" | "roleFor">,
  holder: Holder | undefined,
  pack: Uint8Array,
  parts: ReadonlyArray<Uint8Array>
): Uint8Array | Forbidden => {
  if (!hasSomewhere(holder, "write")) return lacksRole(holder, "write")
  if (refusalOfAll(holder, "admin") === undefined) return pack
  const command: Decide = (part) => decide(node, holder, "command", part)
  const permitted = parts.map((part) => part.length === 0 || attempt(command, part) === part ? part : Packs.skipped)
  return permitted.every((part, i) => part === parts[i]) ? pack : Packs.join(permitted)
}

const foreignLease = (needed: Role): Forbidden => new Forbidden({ needed, part: foreignLeasePart })

/**
 * Checks and sends one request. Some requests can be judged only when they run, such as one that
 * names a lease, which may belong to another token. `permit` rewrites such a request, and if the
 * state machine then replies with a denial, this fails with `Forbidden`.
 */
const one = <A, E>(
  decided: () => Uint8Array | Forbidden,
  request: Uint8Array,
  needed: Role,
  send: (permitted: Uint8Array) => Effect.Effect<A, E>,
  replyOf: (answer: A) => Uint8Array
): Effect.Effect<A, E | Forbidden> =>
  Effect.suspend((): Effect.Effect<A, E | Forbidden> => {
    const permitted = decided()
    if (permitted instanceof Forbidden) return Effect.fail(permitted)
    return permitted === request
      ? send(request)
      : Effect.filterOrFail(send(permitted), (answer) => !Reply.isDenied(replyOf(answer)), () => foreignLease(needed))
  })

/** Decides about one request of a batch. If the state machine throws, only this request fails. */
const attempt = (decide: Decide, request: Uint8Array): Uint8Array | Exit.Exit<never, Forbidden> => {
  try {
    const permitted = decide(request)
    return permitted instanceof Forbidden ? Exit.fail(permitted) : permitted
  } catch (defect) {
    return Exit.die(defect)
  }
}

type Answers<E> = ReadonlyArray<Exit.Exit<Uint8Array, E>>

/**
 * Checks a batch, and answers the refused requests with `Forbidden`. Passes the permitted ones to
 * `send`, each with its position in the batch. If all are permitted unchanged, `send` gets
 * `undefined` instead, and must send the original batch.
 */
const several = <E>(
  decide: Decide,
  requests: ReadonlyArray<Uint8Array>,
  needed: Role,
  send: (permitted: ReadonlyArray<readonly [request: Uint8Array, at: number]> | undefined) => Effect.Effect<Answers<E>>
): Effect.Effect<Answers<E | Forbidden>> =>
  Effect.suspend((): Effect.Effect<Answers<E | Forbidden>> => {
    const decisions = requests.map((request) => attempt(decide, request))
    if (decisions.every((decision, i) => decision === requests[i])) return send(undefined)
    const permitted = decisions.flatMap((decision, at) =>
      decision instanceof Uint8Array ? [[decision, at] as const] : []
    )
    return Effect.map(send(permitted), (answers) => {
      let next = 0
      return decisions.flatMap((decision, i): Answers<E | Forbidden> => {
        if (!(decision instanceof Uint8Array)) return [decision]
        const answer = answers[next++]
        if (answer === undefined) return []
        const isDenied = decision !== requests[i] && Exit.isSuccess(answer) && Reply.isDenied(answer.value)
        return [isDenied ? Exit.fail(foreignLease(needed)) : answer]
      })
    })
  })

const same = (reply: Uint8Array): Uint8Array => reply

const asTeamOf = (holder: () => Holder | undefined) => <A, E>(request: Effect.Effect<A, E>): Effect.Effect<A, E> =>
  Effect.suspend(() => {
    const team = teamOf(holder())
    return team === undefined ? request : Effect.provideService(request, CurrentOrigin, { name: team, fairness })
  })

/**
 * Returns the functions with which a token opens and uses client sessions. A limited token that may
 * not write all data can use only the sessions that were opened under its name.
 */
const sessionsOf = (node: Service, holder: Holder | undefined): OwnedRequests => {
  const isOwner = holder !== undefined && isLimited(holder) && !Rights.coverEverything(holder.rights, "write")
  return (isOwner ? node.ownedBy?.(holder.name) : undefined) ?? node
}

/**
 * Wraps `node` for one token. `holder` returns the token's present permissions, or `undefined` if
 * it has none.
 */
export const make = (node: Service, holder: () => Holder | undefined): GuardedNode => {
  const deciding = (kind: RequestKind): Decide => (request) => {
    const parts = kind === "command" ? Packs.split(request) : undefined
    const decision = parts ? decidePack(node, holder(), request, parts) : decide(node, holder(), kind, request)
    if (decision instanceof Forbidden && decision.part !== undefined) node.countForbidden?.()
    return decision
  }
  const command = deciding("command")
  const query = deciding("query")
  const subscription = deciding("subscription")
  const asAdmin = <A, E>(effect: Effect.Effect<A, E>): Effect.Effect<A, E | Forbidden> =>
    Effect.suspend((): Effect.Effect<A, E | Forbidden> => refusalOfAll(holder(), "admin") ?? effect)
  const sessions = (): OwnedRequests => sessionsOf(node, holder())
  const inTeam = asTeamOf(holder)
  return {
    propose: (bytes) => inTeam(one(() => command(bytes), bytes, "write", node.propose, same)),
    proposeInSession: (bytes, sequenced, timeline) =>
      inTeam(
        one(
          () => command(bytes),
          bytes,
          "write",
          (sent) => sessions().proposeInSession(sent, sequenced, timeline),
          same
        )
      ),
    proposeAll: (asked, options) =>
      inTeam(several(command, asked.map((each) => each.command), "write", (permitted) =>
        sessions().proposeAll(
          permitted?.map(([sent, at]) => ({ command: sent, sequenced: asked[at]?.sequenced, span: asked[at]?.span })) ??
            asked,
          options
        ))),
    openSession: Effect.suspend((): GuardedNode["openSession"] =>
      hasSomewhere(holder(), "write") ? sessions().openSession : Effect.fail(lacksRole(holder(), "write"))
    ),
    read: (bytes, options) => inTeam(one(() => query(bytes), bytes, "read", (sent) => node.read(sent, options), same)),
    readAll: (queries, options) =>
      inTeam(
        several(
          query,
          queries,
          "read",
          (permitted) => node.readAll(permitted?.map(([sent]) => sent) ?? queries, options)
        )
      ),
    readStale: (bytes, options) =>
      inTeam(one(() => query(bytes), bytes, "read", (sent) => node.readStale(sent, options), ({ answer }) => answer)),
    subscribe: (request) =>
      Stream.suspend((): ReturnType<GuardedNode["subscribe"]> => {
        const permitted = subscription(request)
        if (permitted instanceof Forbidden) return Stream.fail(permitted)
        const messages = node.subscribe(permitted)
        const team = teamOf(holder())
        return team === undefined ? messages : Stream.provideService(messages, CurrentOrigin, { name: team, fairness })
      }),
    reconfigure: (changes) => asAdmin(node.reconfigure(changes)),
    previewReconfigure: (changes) => asAdmin(node.previewReconfigure(changes)),
    transferLeadership: (to) => asAdmin(node.transferLeadership(to)),
    takeSnapshot: asAdmin(node.takeSnapshot),
    status: Effect.suspend((): GuardedNode["status"] => {
      const present = holder()
      if (present === undefined) return Effect.fail(new Forbidden({ needed: "read" }))
      return isLimited(present) ? Effect.map(node.status, (status) => visibleStatus(status, present)) : node.status
    })
  }
}
