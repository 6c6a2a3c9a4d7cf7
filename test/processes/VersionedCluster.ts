/**
 * Three server processes that run releases or this version.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import { createHash } from "node:crypto"
import { readdirSync } from "node:fs"
import { join } from "node:path"
import * as BackupFile from "../../src/layers/storage/backups/BackupFile.ts"
import * as Titan from "../cli/titan.ts"
import * as Tools from "../tools/Tools.ts"
import * as LocalCluster from "./LocalCluster.ts"
import type { Version } from "./releases.ts"
import * as Releases from "./releases.ts"
import { temporaryDirectory } from "./withCluster.ts"

export const isReady = /follows a leader|leads the cluster/

/** Runs a command, and returns what it prints as JSON. */
export const titan = Effect.fnUntraced(function*(...args: ReadonlyArray<string>) {
  const { code, stderr, stdout } = yield* Titan.runHere([...args, "--json"])
  assert.strictEqual(code, 0, stderr)
  return JSON.parse(stdout) as unknown
})

/** Returns the options for a process of a version, with the Node on which it was released. */
export const processOf = (version: Version): Titan.Options => ({
  ...Releases.processOf(version),
  node: version.level >= Releases.firstOnNode26 ? process.execPath : Tools.pathOf("Node 24")
})

/** Runs a command of a version, which must succeed. */
export const runAs = (version: Version, ...args: ReadonlyArray<string>): Effect.Effect<void> =>
  Effect.map(Titan.run(args, processOf(version)), ({ code, stderr }) => assert.strictEqual(code, 0, stderr))

export const flagsOf = (
  urls: ReadonlyArray<string>
) => ["--timeout-ms", "30000", ...urls.flatMap((url) => ["--endpoint", url])]

export const eventually = <A>(effect: Effect.Effect<A>, isDone: (value: A) => boolean): Effect.Effect<A> =>
  effect.pipe(
    Effect.filterOrFail(isDone, (value) => new Error(`still ${JSON.stringify(value)} after 300 attempts`)),
    Effect.retry({ schedule: Schedule.spaced(100), times: 300 }),
    Effect.orDie
  )

/** Returns the status of each server, as soon as all of them answer and one leads. */
const survey = (urls: ReadonlyArray<string>) =>
  eventually(
    Effect.forEach(urls, (url) => Effect.orElseSucceed(LocalCluster.status(url), () => undefined)),
    (all) => !all.includes(undefined) && all.filter((status) => status?.role === "Leader").length === 1
  )

/** Returns Titan's feature level on each server. A machine that runs alone also has its own. */
export const levels = (urls: ReadonlyArray<string>): Effect.Effect<ReadonlyArray<number>> =>
  Effect.map(survey(urls), (all) => all.map((status) => status?.titanLevel ?? status?.level ?? 0))

/** Returns the status of the leader. */
export const leading = (urls: ReadonlyArray<string>) =>
  Effect.map(survey(urls), (all) => all.find((status) => status?.role === "Leader") ?? assert.fail())

export const reachLevel = (urls: ReadonlyArray<string>, level: number): Effect.Effect<void> =>
  Effect.asVoid(eventually(levels(urls), (all) => all.every((one) => one === level)))

/** Returns the index and a hash of the latest snapshot: the store, its history and the sessions. */
const stateIn = Effect.fnUntraced(
  function*(directory: string) {
    const name = readdirSync(directory).filter((file) => file.endsWith(".snapshot")).toSorted().at(-1) ?? ""
    const { content, snapshot } = yield* BackupFile.open(join(directory, name))
    const hash = createHash("sha256").update(yield* Stream.mkUint8Array(content)).digest("hex")
    return { index: snapshot.last.index, hash }
  },
  Effect.scoped,
  Effect.orDie
)

/** Compares the snapshots of servers byte by byte. No client may write meanwhile. */
export const assertSameState = (urls: ReadonlyArray<string>, directories: ReadonlyArray<string>) => {
  const states = Effect.andThen(titan("snapshot", "take", ...flagsOf(urls)), Effect.forEach(directories, stateIn))
  return Effect.map(
    eventually(states, (all) => all.every(({ index }) => index === all[0]?.index)),
    (all) => assert.deepStrictEqual(all, all.map(() => all[0]))
  )
}

const takeSnapshot = (url: string): Effect.Effect<void> =>
  Effect.promise(async () => {
    const response = await fetch(`${url}/v1/snapshot`, { method: "POST" })
    assert.isTrue(response.ok, await response.text())
  })

/** Waits until the servers have compared their latest states, and found no fault. */
const assertCompared = (urls: ReadonlyArray<string>): Effect.Effect<void> =>
  Effect.map(
    eventually(survey(urls), (all) => all.every((status) => status?.comparison?.index === status?.lastLogIndex)),
    (all) =>
      assert.isEmpty(
        all.flatMap((status) => [status?.comparison?.diverged ?? [], status?.comparison?.disputed ?? []].flat())
      )
  )

interface Options {
  /** The flags of every start. */
  readonly flags?: ReadonlyArray<string>
  /** Further flags of the first start. */
  readonly firstFlags?: ReadonlyArray<string>
  readonly processOf?: typeof processOf
}

/** Starts the servers 0, 1 and 2, which are killed when the scope closes. */
export const make = Effect.fnUntraced(
  function*(versions: readonly [Version, Version, Version], options: Options = {}) {
    const { firstFlags = [], flags = [] } = options
    const root = yield* temporaryDirectory
    const port = yield* Titan.freePorts(3)
    const urls = versions.map((_, i) => `http://127.0.0.1:${port + i}`)
    const peers = urls.flatMap((url, i) => ["--peer", `n${i + 1}=${url}`])
    const directoryOf = (i: number) => join(root, `n${i + 1}`)
    // Without a tail of the log, a server that has missed a snapshot must receive it.
    const launch = (i: number, version: Version, ...more: ReadonlyArray<string>) =>
      Titan.start([
        "serve",
        "--id",
        `n${i + 1}`,
        "--data-dir",
        directoryOf(i),
        "--log-tail-entries",
        "0",
        ...peers,
        ...flags,
        ...more
      ], (options.processOf ?? processOf)(version))
    const servers = yield* Effect.forEach(versions, (version, i) => launch(i, version, ...firstFlags))
    for (const server of servers) yield* server.printed(isReady)
    const stop = (i: number, signal: NodeJS.Signals = "SIGTERM") =>
      Effect.suspend(() => {
        const server = servers[i] ?? assert.fail(`no server ${i}`)
        server.process.kill(signal)
        return server.ended
      })
    const start = Effect.fnUntraced(function*(i: number, version: Version, ...more: ReadonlyArray<string>) {
      const server = yield* launch(i, version, ...more)
      servers[i] = server
      yield* server.printed(isReady)
      return server
    })
    const leader = Effect.map(survey(urls), (all) => all.findIndex((status) => status?.role === "Leader"))
    const takeSnapshots = (...at: ReadonlyArray<number>) =>
      Effect.forEach(urls.filter((_, i) => at.includes(i)), takeSnapshot, { concurrency: "unbounded" })
    return {
      urls,
      peers,
      directoryOf,
      leader,
      launch,
      start,
      stop,
      takeSnapshots,
      killAll: Effect.forEach(urls, (_, i) => stop(i, "SIGKILL"), { concurrency: "unbounded" }),
      /** Starts servers together, because none is ready without a majority. */
      startAll: (at: ReadonlyArray<number>, version: Version, ...more: ReadonlyArray<string>) =>
        Effect.forEach(at, (i) => start(i, version, ...more), { concurrency: "unbounded" }),
      /** Waits until the output of a server's latest process matches. */
      printed: (i: number, pattern: RegExp) => Effect.suspend(() => servers[i]?.printed(pattern) ?? assert.fail()),
      restart: (i: number, version: Version, signal?: NodeJS.Signals) =>
        Effect.andThen(stop(i, signal), start(i, version)),
      /** A transfer can fail on a busy machine, so it is repeated. */
      lead: (i: number) =>
        eventually(
          Effect.andThen(Titan.runHere(["transfer-leader", `n${i + 1}`, ...flagsOf(urls)]), leader),
          (found) => found === i
        ),
      assertCompared: assertCompared(urls),
      assertSameState: assertSameState(urls, urls.map((_, i) => directoryOf(i)))
    }
  }
)
