/**
 * Changes the members of a cluster while its servers go from the latest release to this version,
 * and back. Clients write throughout.
 *
 * @module-tag long/upgrades
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { rmSync } from "node:fs"
import { join } from "node:path"
import * as Titan from "../cli/titan.ts"
import { describeWith } from "../tools/describeWith.ts"
import * as LocalCluster from "./LocalCluster.ts"
import { build, current, latest, processOf, type Version } from "./releases.ts"
import { assertSameState, eventually, flagsOf, isReady, leading, levels, reachLevel } from "./VersionedCluster.ts"
import { temporaryDirectory } from "./withCluster.ts"
import * as Writers from "./writers.ts"

interface Deployment {
  readonly version: Version
  readonly flags: ReadonlyArray<string>
}

const released: Deployment = { version: latest, flags: [] }
const held: Deployment = { version: current, flags: ["--hold-upgrades"] }
const final: Deployment = { version: current, flags: [] }

const founders = [1, 2, 3]
const serversMax = 6

/** The processes of the servers n1 to n6, by their numbers. */
const makeServers = Effect.gen(function*() {
  const root = yield* temporaryDirectory
  const port = yield* Titan.freePorts(serversMax)
  const urlOf = (n: number) => `http://127.0.0.1:${port + n - 1}`
  const directoryOf = (n: number) => join(root, `n${n}`)
  const running = new Map<number, Titan.Running>()
  const urls = () => [...running.keys()].map(urlOf)
  const peersOf = (all: ReadonlyArray<number>) => all.flatMap((n) => ["--peer", `n${n}=${urlOf(n)}`])
  const launch = Effect.fnUntraced(function*(n: number, { flags, version }: Deployment, begins: ReadonlyArray<string>) {
    const args = ["serve", "--id", `n${n}`, "--data-dir", directoryOf(n), ...begins, ...flags]
    const server = yield* Titan.start(args, processOf(version))
    running.set(n, server)
    return server
  })
  yield* Effect.forEach(founders, (n) => launch(n, released, peersOf(founders)))
  return {
    urlOf,
    urls,
    directoryOf,
    numbers: () => [...running.keys()].toSorted((a, b) => a - b),
    /** A server with data ignores `--join`. */
    start: (n: number, deployment: Deployment) =>
      Effect.suspend(() => launch(n, deployment, [...peersOf([n]), ...urls().flatMap((url) => ["--join", url])])),
    kill: Effect.fnUntraced(function*(n: number) {
      const server = running.get(n) ?? assert.fail(`n${n} does not run`)
      running.delete(n)
      server.process.kill("SIGKILL")
      const { code, stderr, stdout } = yield* server.ended
      assert.isNull(code, stdout + stderr)
    })
  }
})

type Servers = Effect.Success<typeof makeServers>

/** The steps of an operator, who repeats a command that fails. */
const operate = ({ directoryOf, kill, numbers, start, urlOf, urls }: Servers) => {
  const command = (...args: ReadonlyArray<string>) =>
    eventually(Effect.suspend(() => Titan.runHere([...args, ...flagsOf(urls())])), ({ code }) => code === 0)
  const votersAt = (url: string) =>
    LocalCluster.status(url).pipe(
      Effect.map(({ members }) => members.map(({ id, role }) => `${role} ${id}`).toSorted().join()),
      Effect.orElseSucceed(() => "no answer")
    )
  /** Waits until every running server knows that exactly these servers vote. */
  const agree = Effect.suspend(() => {
    const expected = numbers().map((n) => `voter n${n}`).join()
    return eventually(Effect.forEach(urls(), votersAt), (all) => all.every((one) => one === expected))
  })
  const restart = Effect.fnUntraced(function*(n: number, deployment: Deployment) {
    yield* kill(n)
    yield* (yield* start(n, deployment)).printed(isReady)
  })
  /** Kills the new server at its first snapshot, and returns the index of that snapshot. */
  const add = Effect.fnUntraced(function*(n: number, deployment: Deployment, afterKill = deployment) {
    const received = /received a snapshot.*\bindex\D+(\d+)\D/
    const output = yield* (yield* start(n, deployment)).printed(received)
    yield* restart(n, afterKill)
    return Number(received.exec(output)?.[1])
  })
  const remove = (n: number) => Effect.andThen(command("member", "remove", `n${n}`), kill(n))
  const returnEmpty = Effect.fnUntraced(function*(n: number) {
    const { commitIndex } = yield* leading(urls())
    yield* kill(n)
    rmSync(directoryOf(n), { recursive: true })
    yield* command("member", "remove", `n${n}`)
    assert.isAbove(yield* add(n, held), commitIndex, "the first snapshot must have the removal")
  })
  const lead = (n: number) =>
    eventually(
      Effect.andThen(command("transfer-leader", `n${n}`), Effect.orDie(LocalCluster.status(urlOf(n)))),
      ({ role }) => role === "Leader"
    )
  return { add, agree, lead, remove, restart, returnEmpty }
}

const together = <R>(...steps: ReadonlyArray<Effect.Effect<unknown, never, R>>) =>
  Effect.all(steps, { concurrency: "unbounded" })

describeWith(["the git history"], "an upgrade of Titan while members change", () => {
  it.live("can be held and taken back, loses no write, and leaves equal servers", () =>
    Effect.gen(function*() {
      yield* build(latest)
      const servers = yield* makeServers
      const { add, agree, lead, remove, restart, returnEmpty } = operate(servers)
      yield* reachLevel(servers.urls(), latest.level)
      const load = yield* Writers.start(servers.urls, 4, 10)
      const take = <R>(step: Effect.Effect<unknown, never, R>) => Effect.all([step, agree, load.progress(20)])

      // Leaders of the release.
      yield* take(returnEmpty(3))
      yield* take(Effect.andThen(lead(1), together(add(4, held), restart(2, held))))
      // Leaders of this version.
      yield* take(Effect.andThen(lead(3), add(5, released)))
      yield* take(Effect.andThen(lead(4), returnEmpty(2)))
      yield* take(together(remove(1), restart(4, held)))
      assert.deepStrictEqual(yield* levels(servers.urls()), [2, 3, 4, 5].map(() => latest.level))

      // The release opens the data of joiners, also in the middle of a catch-up.
      yield* take(Effect.andThen(lead(2), together(add(6, held, released), restart(3, released))))
      yield* take(Effect.andThen(lead(5), together(remove(4), restart(2, released))))

      // The leader is removed during the final upgrade.
      yield* take(Effect.andThen(lead(5), together(remove(5), restart(6, final))))
      for (const n of [2, 3]) yield* take(restart(n, final))
      yield* reachLevel(servers.urls(), current.level)
      yield* load.progress(20)

      const { counts, fatal } = yield* load.stop
      assert.deepStrictEqual(fatal, [])
      assert.strictEqual(counts.size, 4)
      for (const [key, count] of counts) {
        const response = yield* Effect.promise(() => fetch(`${servers.urlOf(2)}/v1/kv/${key}`))
        const found = [yield* Effect.promise(() => response.text()), response.headers.get("titan-version")]
        assert.deepStrictEqual(found, [`${count}`, `${count}`], key)
      }
      yield* assertSameState(servers.urls(), servers.numbers().map(servers.directoryOf))
    }).pipe(Effect.scoped), 300_000)
})
