/**
 * A cluster of real processes on loopback, run from `dist/` with logs on disk. Tests kill its
 * processes; benchmarks put load on it.
 */
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import type * as Scope from "effect/Scope"
import { type ChildProcess, spawn } from "node:child_process"
import { randomInt } from "node:crypto"
import { once } from "node:events"
import { createServer } from "node:net"
import { join, resolve } from "node:path"
import type { Archiving } from "../../src/services/status/NodeStatus.ts"

const main = resolve(import.meta.dirname, "../../dist/main.js")

export class NotReady extends Data.TaggedError("NotReady")<{ readonly message: string }> {}

/**
 * Election timeouts that outlast a heartbeat interval and a pause of a second. Longer ones would
 * slow the tests down, because a new cluster and a failover each wait for one timeout.
 */
export const patientTimeoutMs = "1500-3000"

/** Flags for clusters whose leader must not change when a process pauses. */
export const patient: ReadonlyArray<string> = ["--election-timeout-ms", patientTimeoutMs]

export interface LocalNode {
  readonly id: string
  readonly url: string
  readonly dataDir: string
  /** Starts the process, with the same command each time. */
  readonly start: Effect.Effect<void>
  /**
   * Sends the signal and waits for the exit. Returns the exit code, or null if the signal ended the
   * process.
   */
  readonly stop: (signal: NodeJS.Signals) => Effect.Effect<number | null>
  /** Waits until the process ends by itself; returns its exit code. */
  readonly ended: Effect.Effect<number | null>
  readonly isRunning: () => boolean
  readonly pid: () => number | undefined
  /** All output so far. */
  readonly output: () => string
}

export interface LocalCluster {
  /** The nodes in order; `join` adds more. */
  readonly nodes: ReadonlyArray<LocalNode>
  readonly urls: ReadonlyArray<string>
  /**
   * Starts another node, n(size + 1) and so on, that asks the others to be added. `args` are
   * further arguments for this node.
   */
  readonly join: (...args: ReadonlyArray<string>) => Effect.Effect<LocalNode, never, Scope.Scope>
  /**
   * Waits until a running node names a leader that is running, too. The first call waits until all
   * running nodes of the new cluster name it, because a majority may be far ahead of the rest.
   */
  readonly leader: Effect.Effect<LocalNode, NotReady>
}

export interface Status {
  readonly id: string
  readonly role: string
  readonly term: number
  readonly leader: { readonly id: string; readonly url: string } | null
  readonly level?: number
  readonly titanLevel?: number
  readonly archive?: Archiving
  readonly comparison?: {
    readonly index: number
    readonly diverged?: ReadonlyArray<unknown>
    readonly disputed?: ReadonlyArray<unknown>
  }
  readonly machineVersions?: ReadonlyArray<{ readonly machine?: string; readonly running: number }>
  readonly commitIndex: number
  readonly lastApplied: number
  readonly lastLogIndex: number
  readonly prevLogIndex: number
  readonly snapshotIndex: number
  readonly members: ReadonlyArray<{ readonly id: string; readonly role: string }>
  readonly followers: ReadonlyArray<{ readonly id: string; readonly matchIndex: number }>
  readonly sending: ReadonlyArray<{ readonly to: string; readonly offset: number; readonly sizeBytes: number }>
  readonly peers?: ReadonlyArray<{ readonly id: string; readonly contactAgeMs: number | null }>
}

const isFree = (port: number): Effect.Effect<boolean> =>
  Effect.callback((resume) => {
    const server = createServer()
    server.once("error", () => resume(Effect.succeed(false)))
    server.listen(port, "127.0.0.1", () => server.close(() => resume(Effect.succeed(true))))
  })

/**
 * Returns this worker's share of the ports for servers, which the variable `TEST_PORTS` replaces.
 * Workers must not share ports, because the port of a server that is down looks free.
 */
const ownPorts = (): readonly [first: number, last: number] => {
  const { TEST_PORTS = "20000-29999", TEST_WORKERS = "1", VITEST_POOL_ID = "1" } = process.env
  const [first = 0, last = 0] = TEST_PORTS.split("-").map(Number)
  const count = Math.floor((last - first + 1) / Number(TEST_WORKERS))
  const own = first + count * ((Number(VITEST_POOL_ID) - 1) % Number(TEST_WORKERS))
  return [own, own + count - 1]
}

const [firstPort, lastPort] = ownPorts()

/** The latest ports that `freePorts` has returned. Their servers may not listen yet, or be down. */
let given: ReadonlyArray<number> = []

/**
 * Returns the first of `count` consecutive ports that are free now. They lie below the range that
 * the system uses for outgoing connections, so that a killed server finds its port free again.
 */
export const freePorts = (count: number): Effect.Effect<number> =>
  Effect.gen(function*() {
    for (;;) {
      const first = randomInt(firstPort, lastPort - count + 2)
      const ports = Array.from({ length: count }, (_, i) => first + i)
      if (ports.some((port) => given.includes(port))) continue
      given = [...ports, ...given].slice(0, (lastPort - firstPort) / 20)
      if ((yield* Effect.forEach(ports, isFree)).every(Boolean)) return first
    }
  })

/** Arguments and status requests for nodes with TLS and tokens. */
export interface Secured {
  readonly argsOf: (id: string) => ReadonlyArray<string>
  readonly status: (url: string) => Effect.Effect<Status, NotReady>
}

export const status = (url: string): Effect.Effect<Status, NotReady> =>
  Effect.tryPromise({
    try: async (signal) => {
      const response = await fetch(`${url}/v1/status`, { signal })
      const body: Status = JSON.parse(await response.text())
      return body
    },
    catch: (cause) => new NotReady({ message: `${url}: ${String(cause)}` })
  }).pipe(Effect.timeoutOrElse({ duration: 5000, orElse: () => Effect.fail(new NotReady({ message: url })) }))

/** Waits for the end of a process, after sending it a signal if one is given. */
export const stopped = (child: ChildProcess | undefined, signal?: NodeJS.Signals): Effect.Effect<number | null> =>
  Effect.promise(async () => {
    if (child === undefined || child.exitCode !== null || child.signalCode !== null) return child?.exitCode ?? null
    const exited = once(child, "exit")
    if (signal !== undefined) child.kill(signal)
    await exited
    return child.exitCode
  })

const makeNode = Effect.fnUntraced(function*(
  node: { readonly id: string; readonly url: string; readonly dataDir: string; readonly args: ReadonlyArray<string> },
  nodeOptions: ReadonlyArray<string>,
  how: { readonly env: Readonly<Record<string, string>>; readonly program: string }
) {
  let child: ChildProcess | undefined
  let output = ""
  let closed: Promise<unknown> = Promise.resolve()
  const start = Effect.sync(() => {
    child = spawn(process.execPath, [...nodeOptions, how.program, "serve", ...node.args], {
      stdio: ["ignore", "pipe", "pipe"],
      env: { ...process.env, ...how.env }
    })
    for (const stream of [child.stdout, child.stderr]) {
      stream?.setEncoding("utf8").on("data", (text: string) => void (output += text))
    }
    closed = once(child, "close")
  })
  // The last output may arrive after the exit.
  const ended = (signal?: NodeJS.Signals) =>
    Effect.suspend(() => Effect.tap(stopped(child, signal), () => Effect.promise(() => closed)))
  yield* Effect.addFinalizer(() => stopped(child, "SIGKILL"))
  const running: LocalNode = {
    id: node.id,
    url: node.url,
    dataDir: node.dataDir,
    start,
    stop: ended,
    ended: ended(),
    isRunning: () => child !== undefined && child.exitCode === null && child.signalCode === null,
    pid: () => child?.pid,
    output: () => output
  }
  return running
})

/** Returns `LocalCluster.leader` for the first nodes of a cluster. The array may grow. */
const leaderOf = (nodes: ReadonlyArray<LocalNode>, statusOf: Secured["status"]): LocalCluster["leader"] => {
  let awaited = [...nodes]
  return Effect.gen(function*() {
    const all = yield* Effect.forEach(
      nodes.filter((node) => node.isRunning()),
      (node) => Effect.orElseSucceed(statusOf(node.url), () => undefined),
      { concurrency: "unbounded" }
    )
    // If nodes name different leaders, the newer term is right. A removed server names none.
    const seen = all.filter((one) => one?.leader).toSorted((a, b) => (b?.term ?? 0) - (a?.term ?? 0))
    const led = nodes.find((node) => node.id === seen[0]?.leader?.id)
    if (led?.isRunning() !== true) return yield* new NotReady({ message: "no leader yet" })
    const agreed = new Set(seen.filter((one) => one?.leader?.id === led.id).map((one) => one?.id))
    const late = awaited.find((node) => node.isRunning() && !agreed.has(node.id))
    if (late !== undefined) return yield* new NotReady({ message: `${late.id} does not follow ${led.id} yet` })
    awaited = []
    return led
  }).pipe(Effect.retry({ schedule: Schedule.spaced(25), times: 800 }))
}

/**
 * Creates and starts the nodes n1 … n(size), with their data below `root`. They are killed when the
 * scope closes.
 */
export const make = Effect.fnUntraced(function*(options: {
  readonly size: number
  /** Most nodes that will ever exist, including those that join; `size` by default. */
  readonly sizeMax?: number
  readonly root: string
  readonly args?: ReadonlyArray<string>
  readonly nodeOptions?: ReadonlyArray<string>
  /** Environment variables of a node, in addition to those of this process. */
  readonly envOf?: (id: string, port: number) => Readonly<Record<string, string>>
  /** The program to run instead of `titan`, with the same arguments. */
  readonly program?: string
  readonly secured?: Secured
}): Effect.fn.Return<LocalCluster, never, Scope.Scope> {
  const first = yield* freePorts(options.sizeMax ?? options.size)
  const { secured } = options
  const statusOf = secured?.status ?? status
  const memberAt = (i: number) => ({
    id: `n${i + 1}`,
    place: `127.0.0.1:${first + i}`,
    url: `${secured === undefined ? "http" : "https"}://127.0.0.1:${first + i}`
  })
  const nodeAt = (i: number, begins: ReadonlyArray<string>) => {
    const { id, place, url } = memberAt(i)
    const dataDir = join(options.root, id)
    const args = ["--id", id, "--listen", place, "--data-dir", dataDir, ...begins, ...options.args ?? []]
    return makeNode({ id, url, dataDir, args: [...args, ...secured?.argsOf(id) ?? []] }, options.nodeOptions ?? [], {
      env: options.envOf?.(id, first + i) ?? {},
      program: options.program ?? main
    })
  }
  const members = Array.from({ length: options.size }, (_, i) => memberAt(i))
  const peers = members.flatMap(({ id, url }) => ["--peer", `${id}=${url}`])
  const nodes = yield* Effect.forEach(members, (_, i) => nodeAt(i, peers))
  yield* Effect.forEach(nodes, (node) => node.start)
  const leader = leaderOf(nodes, statusOf)
  const joined = (...args: ReadonlyArray<string>) =>
    Effect.suspend(() => nodeAt(nodes.length, [...nodes.flatMap(({ url }) => ["--join", url]), ...args])).pipe(
      Effect.tap((node) => {
        nodes.push(node)
        return node.start
      })
    )
  return { nodes, urls: nodes.map((node) => node.url), leader, join: joined }
})
