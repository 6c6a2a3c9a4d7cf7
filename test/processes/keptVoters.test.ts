/**
 * Kills the servers of a cluster with `--keep-voters 3` one after the other, while clients write.
 * New servers only join, and no operator changes the members.
 *
 * @module-tag long/faults
 */
import { assert, it } from "@effect/vitest"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import * as RaftClientHttp from "../../src/layers/client-protocol/RaftClientHttp.ts"
import { KeyValueClient } from "../../src/layers/kv/KeyValueClient.ts"
import type { ServerStatus } from "../../src/services/status/ServerStatus.ts"
import * as LocalCluster from "./LocalCluster.ts"
import { temporaryDirectory } from "./withCluster.ts"
import * as Writers from "./writers.ts"

type Cluster = LocalCluster.LocalCluster
type Node = LocalCluster.LocalNode

/** A new server must start and answer within `--replace-after`, also on a busy machine. */
const args = ["--keep-voters", "3", "--replace-after", "15s", "--election-timeout-ms", "700-1400"]

interface Death {
  readonly victim: "leader" | "follower"
  /** When the replacement joins. "late" is after the time for the replacement is over. */
  readonly joins: "before" | "after" | "late"
}

const deaths: ReadonlyArray<Death> = [
  { victim: "follower", joins: "before" },
  { victim: "leader", joins: "after" },
  { victim: "leader", joins: "before" },
  { victim: "follower", joins: "late" },
  { victim: "follower", joins: "before" },
  { victim: "leader", joins: "late" },
  { victim: "leader", joins: "before" },
  { victim: "follower", joins: "after" },
  { victim: "leader", joins: "after" },
  { victim: "follower", joins: "before" }
]

const statusOf = ({ url }: Node) => Effect.map(LocalCluster.status(url), (status) => status as unknown as ServerStatus)

const eventually = <A, E>(attempt: Effect.Effect<A, E>) =>
  Effect.retry(attempt, { schedule: Schedule.spaced(100), times: 600 })

const untilLeader = (cluster: Cluster, what: string, holds: (leader: ServerStatus) => boolean) =>
  eventually(Effect.filterOrFail(
    Effect.flatMap(cluster.leader, statusOf),
    (status) => status.role === "Leader" && holds(status),
    ({ configuration, keptVoters }) => `not ${what}: ${JSON.stringify({ configuration, keptVoters })}`
  ))

const has = ({ members }: ServerStatus, { id }: Node): boolean => members.some((member) => member.id === id)

const addSpare = (cluster: Cluster) =>
  Effect.tap(
    cluster.join(),
    ({ id }) => untilLeader(cluster, `${id} ready`, ({ keptVoters }) => keptVoters?.ready?.includes(id) === true)
  )

/** Kills a voter, starts its replacement, and waits until that has taken its place. */
const survive = Effect.fnUntraced(function*(cluster: Cluster, { joins, victim }: Death) {
  const early = joins === "before" ? yield* addSpare(cluster) : undefined
  const { configuration: { voters }, id: leader } = yield* untilLeader(cluster, "led", () => true)
  // The oldest follower dies, so that all founders are gone in the end.
  const dead = cluster.nodes.find(({ id }) => voters.includes(id) && (id === leader) === (victim === "leader"))
  assert.isDefined(dead)
  yield* dead.stop("SIGKILL")
  if (joins === "late") {
    yield* untilLeader(
      cluster,
      `${dead.id} overdue`,
      ({ keptVoters }) => keptVoters?.silent?.some(({ id, leftMs }) => id === dead.id && leftMs === 0) === true
    )
  }
  const spare = early ?? (yield* cluster.join())
  const { configuration } = yield* untilLeader(cluster, `${dead.id} replaced`, (status) => !has(status, dead))
  assert.sameMembers([...configuration.voters], [...voters.filter((id) => id !== dead.id), spare.id])
  return dead
})

/** A server whose removal was committed while it was down must not get back in. */
const comeBack = Effect.fnUntraced(function*(cluster: Cluster, replaced: Node) {
  yield* replaced.start
  const knowsIt = ({ notReady }: ServerStatus): boolean => notReady?.startsWith(`${replaced.id} was removed`) === true
  yield* eventually(Effect.filterOrFail(statusOf(replaced), knowsIt, ({ notReady }) => `not told: ${notReady}`))
  assert.isFalse(has(yield* untilLeader(cluster, "led", () => true), replaced))
})

interface Line {
  readonly message: string
  readonly annotations: { readonly voters?: string }
}

/** The log of each server has every configuration that was in force there, even for a moment. */
const linesOf = ({ nodes }: Cluster): ReadonlyArray<Line> =>
  nodes.flatMap((node) => node.output().split("\n")).filter((line) => /^\{.*\}$/.test(line))
    .map((line) => JSON.parse(line) as Line)

const scenario = Effect.fnUntraced(function*(cluster: Cluster) {
  const store = yield* KeyValueClient
  const running = () => cluster.nodes.filter((node) => node.isRunning()).map(({ url }) => url)
  const load = yield* Writers.start(running, 4, 20)
  const replica = yield* cluster.join("--learner")
  const replaced: Array<Node> = []
  for (const [round, death] of deaths.entries()) {
    yield* load.progress(50)
    replaced.push(yield* survive(cluster, death))
    yield* store.put(`round-${round}`, "done")
    if (round === 1) {
      const spare = yield* addSpare(cluster)
      yield* spare.stop("SIGKILL")
      yield* untilLeader(cluster, `${spare.id} removed`, (status) => !has(status, spare))
    }
    // The server keeps running through the later deaths.
    if (round === 4) yield* comeBack(cluster, replaced[round] as Node)
  }
  yield* load.progress(50)
  return { replaced, replica, written: yield* load.stop }
})

const check = Effect.fnUntraced(function*(cluster: Cluster) {
  const { replaced, replica, written } = yield* scenario(cluster)
  assert.deepStrictEqual(written.fatal, [])
  assert.includeMembers(replaced.map(({ id }) => id), ["n1", "n2", "n3"])
  // This client knows only the founders. A key's version is the number of its writes.
  const store = yield* KeyValueClient
  for (const [key, count] of written.counts) {
    const item = Option.getOrUndefined(yield* store.get(key))
    assert.deepStrictEqual([new TextDecoder().decode(item?.value), item?.version], [`${count}`, count], key)
  }
  const { configuration } = yield* untilLeader(cluster, "led", () => true)
  assert.deepStrictEqual([configuration.learners, configuration.joining], [[replica.id], []])

  const lines = linesOf(cluster)
  const voters = lines.flatMap(({ annotations }) => annotations.voters ? [annotations.voters.split(",")] : [])
  assert.isAbove(voters.length, deaths.length)
  assert.deepStrictEqual(voters.filter((ids) => ids.length !== 3 || ids.includes(replica.id)), [])
  const logged = lines.flatMap(({ message }) => /^replaces the voter (\S+)/.exec(message)?.[1] ?? [])
  assert.sameMembers([...new Set(logged)], replaced.map(({ id }) => id))
  yield* Console.log(`${written.acknowledged} writes, longest gap ${written.longestGapMs} ms`)
})

it.live(
  "three servers under load survive ten deaths with three voters, without an operator or a lost write",
  () =>
    Effect.gen(function*() {
      const cluster = yield* LocalCluster.make({ size: 3, sizeMax: 15, root: yield* temporaryDirectory, args })
      yield* cluster.leader
      const client = RaftClientHttp.layer({ endpoints: cluster.urls, deadlineMs: 20_000 })
      yield* check(cluster).pipe(
        Effect.provide(Layer.provide(KeyValueClient.layer, client)),
        Effect.tapCause(() => Effect.logError(cluster.nodes.map((node) => node.output()).join("\n")))
      )
    }),
  600_000
)
