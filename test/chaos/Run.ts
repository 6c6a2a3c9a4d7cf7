/**
 * One run: a cluster with clients and faults, and the final checks.
 */
import { mkdirSync, rmSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { connect } from "../../src/promise.ts"
import * as History from "../../src/testing/history/History.ts"
import { faultyDisk } from "../processes/powerLoss.ts"
import { lineOf } from "../simulation/coordinationLines.ts"
import * as Bursts from "./Bursts.ts"
import { Changes } from "./Changes.ts"
import { Cluster, sleep, until } from "./Cluster.ts"
import * as Counters from "./Counters.ts"
import * as Ending from "./Ending.ts"
import * as Leases from "./Leases.ts"
import * as Lists from "./Lists.ts"
import * as Members from "./Members.ts"
import { Nemesis } from "./Nemesis.ts"
import { Picture } from "./Picture.ts"
import * as Plan from "./Plan.ts"
import type { Profile } from "./Profiles.ts"
import { Recording, type Transaction } from "./Recording.ts"
import * as Registers from "./Registers.ts"
import * as Report from "./Report.ts"
import { Segments } from "./Segments.ts"
import type { Ended, Server } from "./Server.ts"
import * as StaleReads from "./StaleReads.ts"
import { plain, rpc } from "./Stores.ts"
import { Timeline } from "./Timeline.ts"
import * as Transactions from "./Transactions.ts"
import { Watch } from "./Watch.ts"
import { callerOf, urlsOf, type World } from "./World.ts"

export interface Options {
  readonly seed: number
  readonly faultyMs: number
  readonly nodes: number
  readonly main: string
  readonly keep: string
  readonly profile: Profile
  /** True if the servers run `program.ts` instead of `titan serve`. */
  readonly hasMachine?: boolean
  /** The file for the picture of the run. */
  readonly picture?: string | undefined
  /** The command line that repeats this run. */
  readonly command: string
  readonly print: (text: string) => void
}

const program = join(import.meta.dirname, "program.ts")
const startMsMax = 180_000
const timeoutMsDefault = 2000
/** Duration of the phase after the last fault, in which writes must succeed again. */
const calmMs = 2000
const progressEveryMs = 5000
/**
 * Limit on a client's pause between two requests. Clients pause because the servers need the
 * processor, too.
 */
const pauseMsMax = 12

/**
 * Limit on the number of servers. Removed servers never return, so longer runs need more spare
 * ones.
 */
const sizeMaxOf = ({ faultyMs, nodes }: Options): number => nodes + 4 + Math.min(10, Math.floor(faultyMs / 60_000))

/**
 * Timeouts of clients over plain HTTP, as shares of the profile's timeout. Patient clients learn
 * more outcomes; impatient ones write again soon.
 */
const patience = [0.25, 0.5, 1, 1] as const

const argsOf = (plan: Plan.Plan) => (i: number, timeoutsTimes: number): ReadonlyArray<string> => [
  "--peer-protocol",
  plan.peerProtocols[i] ?? "frames",
  "--snapshot-entries",
  `${plan.snapshotEntries}`,
  "--snapshot-growth-percent",
  "0",
  "--log-tail-entries",
  `${Math.max(20, Math.floor(plan.snapshotEntries / 4))}`,
  "--election-timeout-ms",
  plan.electionTimeoutMs.map((ms) => ms * timeoutsTimes).join("-"),
  "--log-segment-bytes",
  `${plan.segmentBytes}`,
  ...(plan.leaseReads ? ["--lease-reads"] : [])
]

/** Starts all clients; the promise resolves when all have finished. */
const clients = (world: World, seed: number): Promise<unknown> => {
  const draws = Ending.clientDraws(seed)
  const endpoints = urlsOf(world)
  const keys = new Registers.Keys(5)
  const current = new Lists.CurrentList()
  const caller = () => callerOf(world, draws.below(64))
  const each = (count: number, start: (i: number) => Promise<void>) => Array.from({ length: count }, (_, i) => start(i))
  const closing = async (work: Promise<void>, close: () => Promise<void>): Promise<void> => {
    await work
    await close()
  }
  return Promise.all([
    ...patience.map((share) => Registers.run(world, keys, plain(caller(), share * world.timeoutMs), draws.fork())),
    ...each(2, () => {
      const store = rpc(endpoints, 3000)
      return closing(Registers.run(world, keys, store, draws.fork()), store.close)
    }),
    ...each(3, (i) => Counters.exact(world, `counter-${i % 2}`, caller(), draws.fork())),
    ...each(1, () => {
      const store = rpc(endpoints, 3000)
      return closing(Counters.bounded(world, "counter-rpc", store, draws.fork()), store.close)
    }),
    ...each(2, () => {
      const titan = connect({ endpoints, deadlineMs: 3000 })
      return closing(Lists.append(world, current, titan, draws.fork()), titan.close)
    }),
    ...[Transactions.run, Transactions.run, Leases.run, Leases.run].map((run) => {
      const titan = connect({ endpoints, deadlineMs: 3000 })
      return closing(run(world, titan, draws.fork()), titan.close)
    }),
    ...each(1, (i) => Lists.insert(world, `prefix-${i}`, caller(), draws.fork())),
    ...each(2, (i) => StaleReads.run(world, `stale-${i}`, caller(), draws.fork()))
  ])
}

/**
 * Restarts a server that ended by itself, unless a fault will do so. The run continues even after a
 * violation.
 */
const restarting = (isOver: () => boolean, watch: Watch) => (server: Server, ended: Ended): void => {
  watch.onEnd(ended)
  if (ended.isWanted) return
  setTimeout(() => {
    if (!isOver() && !server.isTaken && !server.isRetired) server.start()
  }, 300)
}

const progressing = (parts: Report.Progress, { print }: Options): NodeJS.Timeout =>
  setInterval(() => {
    parts.cluster.look().then(({ leader }) => print(Report.progress(parts, leader?.id)), () => {})
  }, progressEveryMs)

/**
 * Waits for the first lease, so that the faults meet one. On a busy machine, all later grants can
 * miss their client's deadline.
 */
const untilLeased = async (recording: Recording): Promise<void> => {
  if (await until(() => recording.leases.length > 0, startMsMax)) return
  recording.violate(`Leases: none was granted within ${startMsMax} ms, before any fault`)
}

/** Runs the phase with faults, then a calm phase, then stops new requests. */
const unrest = async (world: World, nemesis: Nemesis, plan: Plan.Plan, options: Options, end: () => void) => {
  const asking = Promise.all([clients(world, options.seed), options.hasMachine && Bursts.runAll(world, options.seed)])
  await untilLeased(world.recording)
  const planned = nemesis.run(plan)
  await sleep(options.faultyMs)
  await nemesis.stop()
  await planned
  const members = await Ending.recover(world.cluster, world.recording)
  if (members !== undefined) await sleep(calmMs)
  world.recording.endWriting()
  end()
  return { members, asking }
}

/** Waits for the clients that still retry a request. */
const drain = async (asking: Promise<unknown>, recording: Recording, giveUp: () => void): Promise<void> => {
  let isDone = false
  const done = asking.then(() => void (isDone = true))
  const isAnswered = await until(() => isDone, Ending.recoveryMsMax)
  if (!isAnswered) recording.violate(`Recovery: clients had no answer within ${Ending.recoveryMsMax} ms`)
  giveUp()
  await done
}

const transactionLine = ({ operation, ...others }: Transaction): string =>
  lineOf({ ...others, request: { _tag: "Command", command: { _tag: "Write", operation } } })

/** Writes the history and the summary into the run's folder, beside the logs and the timeline. */
const leave = (root: string, summary: Report.Summary, { history, staleReads, transactions }: Recording): void => {
  writeFileSync(join(root, "history.jsonl"), History.toJsonLines(history))
  writeFileSync(join(root, "transactions.jsonl"), transactions.map(transactionLine).join(""))
  writeFileSync(join(root, "stale-reads.jsonl"), staleReads.map((read) => JSON.stringify(read) + "\n").join(""))
  writeFileSync(join(root, "summary.json"), JSON.stringify(summary, undefined, 2) + "\n")
  if (summary.violations.length > 0) return
  // The data directories are kept only after a violation, for its analysis.
  for (const name of ["data", "control"]) rmSync(join(root, name), { recursive: true, force: true })
}

/** Writes the picture if the run has violations, or if the user wants it. */
const pictureOf = (
  picture: Picture,
  { violations }: Recording,
  options: Options,
  root: string
): Pick<Report.Summary, "picture"> =>
  violations.length === 0 && options.picture === undefined
    ? {}
    : { picture: picture.save(options.picture ?? join(root, "picture.html"), options) }

/**
 * Kills the servers when the harness exits or gets a signal. Returns a function that removes these
 * handlers.
 */
const endingWith = (cluster: Cluster): () => void => {
  const kill = () => void cluster.servers.forEach((server) => server.killNow())
  const onSignal = (): void => {
    kill()
    process.exit(130)
  }
  process.once("exit", kill)
  for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, onSignal)
  return () => {
    process.off("exit", kill)
    for (const signal of ["SIGINT", "SIGTERM"]) process.off(signal, onSignal)
  }
}

export const run = async (options: Options): Promise<Report.Summary> => {
  const startMs = performance.now()
  const root = join(options.keep, `seed-${options.seed}-${new Date().toISOString().replaceAll(/[:.]/g, "-")}`)
  mkdirSync(root, { recursive: true })
  const sizeMax = sizeMaxOf(options)
  const { clientTimeoutMs = timeoutMsDefault, fixed = {}, isGrown = false, ...drawn } = options.profile
  const plan = {
    ...Plan.plan({ seed: options.seed, faultyMs: options.faultyMs, servers: sizeMax, ...drawn }),
    ...fixed
  }
  const recording = new Recording()
  const picture = new Picture(recording)
  const timeline = new Timeline(join(root, "timeline.jsonl"), () => recording.nowMs, picture.note)
  const watch = new Watch(recording, timeline)
  const phase = { isOver: false, isGivenUp: false, isEnding: false }
  const cluster = await Cluster.make({
    root,
    main: options.main,
    size: isGrown ? 1 : options.nodes,
    sizeMax,
    nodeOptions: [...faultyDisk("").nodeOptions, ...options.hasMachine ? [program] : []],
    argsOf: argsOf(plan),
    onLine: (server, line, text) => {
      picture.onLine(server.id, line)
      watch.onLine(server, line, text)
    },
    onEnd: restarting(() => phase.isEnding, watch)
  })
  const forget = endingWith(cluster)
  const segments = new Segments(cluster.servers.map(({ settings: { dataDir } }) => dataDir))
  const world: World = {
    cluster,
    recording,
    leaseReads: plan.leaseReads,
    isOver: () => phase.isOver,
    isGivenUp: () => phase.isGivenUp,
    pauseMsMax,
    timeoutMs: clientTimeoutMs
  }
  const nemesis = new Nemesis(cluster, recording, timeline)
  let changes: Changes | undefined
  let timer: NodeJS.Timeout | undefined
  let checked: Ending.Checked | undefined
  let unrestMs = 0
  try {
    options.print(Report.heading(plan, options, root))
    await cluster.bootstrap(startMsMax)
    while (cluster.present.length < options.nodes) await Members.join(cluster)
    if (cluster.timeoutsTimes > 1) {
      options.print(`the machine is busy, so election timeouts are ${cluster.timeoutsTimes} times longer`)
    }
    changes = await Changes.start(recording, urlsOf(world), startMsMax)
    timeline.note("faults begin", {})
    recording.beginWriting()
    const beginMs = performance.now()
    timer = progressing({ cluster, recording, nemesis, watch, beginMs }, options)
    const { asking, members } = await unrest(world, nemesis, plan, options, () => (phase.isOver = true))
    unrestMs = performance.now() - beginMs
    phase.isEnding = true
    await drain(asking, recording, () => (phase.isGivenUp = true))
    clearInterval(timer)
    timeline.note("checks begin", {})
    options.print("all faults have ended; checking …")
    if (members !== undefined) await changes.settle()
    if (members === undefined) Ending.checkHistory(world, changes)
    else checked = await Ending.check(world, members, changes)
  } catch (error) {
    recording.violate(`Harness: ${error instanceof Error ? error.stack : String(error)}`)
  } finally {
    phase.isOver = phase.isGivenUp = phase.isEnding = true
    clearInterval(timer)
    segments.look()
    segments.close()
    await changes?.close()
    await cluster.close()
    await timeline.close()
    forget()
  }
  const wallMs = performance.now() - startMs
  const ran = {
    options,
    plan,
    recording,
    nemesis,
    watch,
    segments,
    timeoutsTimes: cluster.timeoutsTimes,
    checked,
    changes,
    unrestMs,
    wallMs,
    root
  }
  const summary = { ...Report.summarize(ran), ...pictureOf(picture, recording, options, root) }
  leave(root, summary, recording)
  return summary
}
