/**
 * Sends a request to each configured server. No other server can answer in its place, so each one
 * gets the whole deadline, including the time to connect.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type { Obstacle } from "../errors/Obstacle.ts"
import type { ServerStatus } from "../status/ServerStatus.ts"
import type { SnapshotReport } from "../status/SnapshotReport.ts"
import { type Connect, type Limits, nowMs, opened, within } from "./ClientCall.ts"
import { Lost, type Unreachable } from "./ClientErrors.ts"
import { describeFailure, explainFailure } from "./ClientRoute.ts"
import type { Connection } from "./Connection.ts"

/**
 * Returns true if some of the statuses report on the connection to the member `id`, and all of
 * these report a problem.
 */
const isReportedDown = (statuses: ReadonlyArray<ServerStatus>, id: string): boolean => {
  const contacts = statuses.flatMap(({ peers = [] }) => peers.filter((peer) => peer.id === id))
  return contacts.length > 0 && contacts.every(({ problem }) => problem !== null)
}

/**
 * The status of one configured server, or the reason why it is down.
 *
 * @category models
 * @since 0.1.0
 */
export type EndpointStatus =
  | { readonly _tag: "Up"; readonly url: string; readonly status: ServerStatus }
  | { readonly _tag: "Down"; readonly url: string; readonly reason: string; readonly obstacle?: Obstacle }

/**
 * The snapshot that one configured server took, or the reason why it took none. `Failed` can also
 * mean that the snapshot takes longer than the deadline.
 *
 * @category models
 * @since 0.1.0
 */
export type EndpointSnapshot =
  | { readonly _tag: "Taken"; readonly url: string; readonly snapshot: SnapshotReport }
  | { readonly _tag: "Failed"; readonly url: string; readonly reason: string }
  | { readonly _tag: "Down"; readonly url: string; readonly reason: string; readonly obstacle?: Obstacle }

const all = { concurrency: "unbounded" } as const

const ask = Effect.fnUntraced(function*<A, E>(
  connect: Connect,
  url: string,
  deadlineMs: number,
  send: (connection: Connection) => Effect.Effect<A, E>
): Effect.fn.Return<A, E | Unreachable | Lost> {
  const clock = yield* Clock.Clock
  const untilMs = nowMs(clock) + deadlineMs
  const connection = yield* opened(connect, url, deadlineMs)
  const leftMs = Math.max(1, untilMs - nowMs(clock))
  return yield* within(send(connection), leftMs, (reason) => new Lost({ reason, obstacle: "Timeout" }), "no answer")
})

export const takeSnapshots = (
  connect: Connect,
  urls: ReadonlyArray<string>,
  { deadlineMs }: Limits
): Effect.Effect<ReadonlyArray<EndpointSnapshot>> =>
  Effect.forEach(urls, (url) =>
    Effect.match(ask(connect, url, deadlineMs, ({ takeSnapshot }) => takeSnapshot), {
      onFailure: (error): EndpointSnapshot =>
        error._tag === "Unreachable"
          ? { _tag: "Down", url, ...explainFailure(error) }
          : { _tag: "Failed", url, reason: describeFailure(error) },
      onSuccess: (snapshot): EndpointSnapshot => ({ _tag: "Taken", url, snapshot })
    }), all)

const askStatus = (connect: Connect, url: string, deadlineMs: number): Effect.Effect<EndpointStatus> =>
  Effect.match(ask(connect, url, deadlineMs, ({ status }) => status), {
    onFailure: (failure): EndpointStatus => ({ _tag: "Down", url, ...explainFailure(failure) }),
    onSuccess: (status): EndpointStatus => ({ _tag: "Up", url, status })
  })

/**
 * Returns true if it is worth waiting for the server at `url`: it may be a member that hasn't sent
 * its status yet and isn't reported down. A URL that belongs to no member may still lead to any
 * member, through a proxy or another host name.
 */
const mayAnswer = (url: string, statuses: ReadonlyArray<ServerStatus>): boolean => {
  const members = statuses.flatMap((status) => status.members)
  const named = members.filter((member) => member.url === URL.parse(url)?.origin)
  return members.length === 0 ||
    (named.length > 0 ? named : members).some(({ id }) =>
      !statuses.some((status) => status.id === id) && !isReportedDown(statuses, id)
    )
}

/**
 * Asks each server for its status. Gives up on a silent server before the deadline once the others
 * report that it is down, so that a server that hangs doesn't delay every caller.
 */
export const statuses = Effect.fnUntraced(function*(
  connect: Connect,
  urls: ReadonlyArray<string>,
  { attemptMs, deadlineMs }: Limits
): Effect.fn.Return<ReadonlyArray<EndpointStatus>> {
  const clock = yield* Clock.Clock
  const beganMs = nowMs(clock)
  const answers = new Map<string, EndpointStatus>()
  const up = () => [...answers.values()].flatMap((one) => one._tag === "Up" ? [one] : [])
  const askFirst = (url: string) => Effect.map(askStatus(connect, url, deadlineMs), (one) => answers.set(url, one))
  const askAgain = ({ url }: EndpointStatus) =>
    Effect.map(askStatus(connect, url, deadlineMs), (one) => one._tag === "Up" && answers.set(url, one))
  const isAwaited = (url: string) => !answers.has(url) && mayAnswer(url, up().map(({ status }) => status))
  const givenUp = Effect.gen(function*() {
    for (;;) {
      yield* Effect.sleep(Math.max(1, attemptMs))
      // Ask the responsive servers again, because they may have noticed only after their first
      // answer that the silent one is down.
      if (urls.some(isAwaited)) yield* Effect.forEach(up(), askAgain, all)
      if (!urls.some(isAwaited)) return
    }
  })
  yield* Effect.raceFirst(Effect.forEach(urls, askFirst, all), givenUp)
  const reason = `no answer within ${nowMs(clock) - beganMs} ms`
  return urls.map((url) => answers.get(url) ?? { _tag: "Down", url, reason, obstacle: "Timeout" })
})
