/**
 * Plays the mistakes of a first cluster, and follows the advice of each message.
 *
 * @module-tag slow
 */
import { assert, describe, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { cpSync, rmSync } from "node:fs"
import { join } from "node:path"
import { type LogLine, serve, type ServeOptions, type TitanServer } from "../../src/promise.ts"
import { directory, runHere } from "../cli/titan.ts"
import { freePorts } from "../processes/LocalCluster.ts"

interface Machines {
  readonly url: (n: number) => string
  /** The list of n1 to nN. */
  readonly peers: (of: number) => Record<string, string>
  readonly disk: (n: number) => string
  /** Starts nN on its own machine, as one of three. */
  readonly start: (n: number, options?: Partial<ServeOptions>) => Promise<TitanServer>
  readonly warnings: () => string
}

const play = (use: (machines: Machines) => Promise<void>) =>
  Effect.gen(function*() {
    const port = yield* freePorts(4)
    const path = yield* directory
    const lines: Array<LogLine> = []
    const started: Array<TitanServer> = []
    yield* Effect.addFinalizer(() => Effect.promise(() => Promise.allSettled(started.map((one) => one.close()))))
    const url = (n: number) => `http://127.0.0.1:${port + n - 1}`
    const peers = (of: number) => Object.fromEntries(Array.from({ length: of }, (_, i) => [`n${i + 1}`, url(i + 1)]))
    const disk = (n: number) => join(path, `machine${n}`)
    const common = { client: { deadlineMs: 40_000 }, electionTimeoutMs: "500-1000", log: lines.push.bind(lines) }
    const start: Machines["start"] = async (n, options) => {
      const server = await serve({ id: `n${n}`, peers: peers(3), directory: disk(n), ...common, ...options })
      started.push(server)
      return server
    }
    const warnings = () => lines.filter(({ level }) => level === "warn").map(({ message }) => message).join("\n")
    yield* Effect.promise(() => use({ url, peers, disk, start, warnings }))
  })

const failure = (promise: Promise<unknown>): Promise<string> =>
  promise.then(() => assert.fail("it has succeeded"), (error: Error) => error.message)

/** Returns why the server has stopped by itself. */
const stopped = async (starting: Promise<TitanServer>): Promise<string> => {
  await using server = await starting
  return await failure(server.stopped)
}

/** Returns once the server's own store has the key. */
const replicated = async (url: string, key: string): Promise<void> => {
  for (;;) {
    if ((await fetch(`${url}/v1/kv/${key}?consistency=stale`, { redirect: "manual" })).status === 200) return
    await new Promise((resolve) => setTimeout(resolve, 50))
  }
}

describe("mistakes of a first cluster", () => {
  it.live("a server with the id of another one stops, and takes part once that is corrected", () =>
    play(async ({ disk, start, url }) => {
      const n3 = await start(3)
      const message = await stopped(start(2, { id: "n1", listen: new URL(url(2)).host }))
      assert.include(message, "give it an id of its own, n2, and an empty data directory")
      assert.include(await failure(start(2)), "If this server was started as n1 by mistake, empty the directory")
      rmSync(disk(2), { recursive: true })
      await Promise.all([start(1), start(2)])
      await n3.put("a", "1")
      await Promise.all([1, 2].map((n) => replicated(url(n), "a")))
    }))

  it.live("a server with a typo in its list names the difference, and can join with the same directory", () =>
    play(async ({ disk, peers, start, url }) => {
      const n1 = await start(1, { peers: peers(1) })
      await n1.put("a", "1")
      const body = JSON.stringify({ id: "n2", url: url(2), becomes: "learner" })
      await fetch(`${url(1)}/v1/members`, { method: "POST", body })
      const other = url(1).replace("127.0.0.1", "localhost")
      const message = await stopped(start(2, { peers: { n1: other, n2: url(2) } }))
      assert.include(message, `(only n2 has n1=${other}; only n1 has n1=${url(1)})`)
      assert.include(message, "start it again with the cluster name and the list of peers with which the others began")
      await start(2, { peers: { n2: url(2) }, join: [url(1)], learner: true, directory: disk(2) })
      await replicated(url(2), "a")
    }))

  it.live(
    "a list that has grown is refused, and the new servers join as their messages say",
    () =>
      play(async ({ peers, start, url, warnings }) => {
        const alone = await start(1, { peers: peers(1) })
        await alone.put("a", "1")
        await alone.close()
        assert.notInclude(warnings(), "is ignored")
        assert.include(await failure(start(1)), `start each with an empty data directory, join ${url(1)}`)
        await (await start(1, { peers: peers(1) })).get("a")
        assert.include(await stopped(start(2)), `start it with the option join: ["${url(1)}"]`)
        await start(2, { peers: { n2: url(2) }, join: [url(1)] })
        await replicated(url(2), "a")
      }),
    { tags: "long/faults" }
  )

  it.live("a server that has found a cluster with another id waits at its next start, and can be added", () =>
    play(async ({ peers, start, url }) => {
      await (await start(1, { peers: peers(1) })).put("a", "1")
      assert.include(await stopped(start(2)), `start it again, and run titan member add n2 ${url(2)}`)
      await start(2)
      const add = ["member", "add", "n2", url(2), "--endpoint", url(1), "--timeout-ms", "30000"]
      assert.include((await Effect.runPromise(runHere(add))).stdout, "n2 is a voter")
      await replicated(url(2), "a")
    }))

  it.live(
    "new servers begin their cluster once leftover data is deleted and a typo is corrected",
    () =>
      play(async ({ disk, peers, start, url }) => {
        const leftover = await start(1, { peers: peers(1) })
        await leftover.put("old", "1")
        const withTypo = start(2, { peers: { ...peers(3), n3: url(4) } })
        assert.include(await stopped(withTypo), "Only then stop all servers, give each a new data directory")
        await leftover.close()
        rmSync(disk(1), { recursive: true })
        const [n1] = await Promise.all([start(1), start(2), start(3)])
        await n1.put("a", "1")
        await replicated(url(2), "a")
      }),
    { tags: "long/faults" }
  )

  it.live("a server with the data of another cluster reports that it ignores join", () =>
    play(async ({ start, url, warnings }) => {
      const peers = { n2: url(2) }
      const alone = await start(2, { peers })
      await alone.put("a", "1")
      await alone.close()
      await (await start(2, { peers, join: [url(1)] })).get("a")
      // The server reads a file for this warning while it already answers.
      await vi.waitFor(() => assert.include(warnings(), "join is ignored, because this server has data"), 30_000)
    }))

  it.live("a server that keeps voters doesn't advise to go back to its first members", () =>
    play(async ({ peers, start, warnings }) => {
      const first = await start(1, { peers: peers(1), keepVoters: 3 })
      await first.put("a", "1")
      await first.close()
      await start(1, { peers: peers(2), keepVoters: 3 })
      await vi.waitFor(() => assert.include(warnings(), "peers differs from the members in force"), 30_000)
      assert.include(warnings(), "With keepVoters, that is normal")
      assert.notInclude(warnings(), "To add n2")
    }))

  it.live("a copy of a directory stops and never starts again, and a shorter list is reported", () =>
    play(async ({ disk, start, url, warnings }) => {
      const [n1, , n3] = await Promise.all([start(1), start(2), start(3)])
      await n1.put("a", "1")
      await replicated(url(3), "a")
      await n3.close()
      cpSync(disk(3), disk(4), { recursive: true })
      const original = await start(3)
      await n1.put("b", "1")
      await replicated(url(3), "b")
      const copy = () => start(4, { id: "n3", peers: { n3: url(4) } })
      assert.include(await stopped(copy()), `the original at ${url(3)}, and a copy at ${url(4)}`)
      assert.include(warnings(), "To remove n1 and n2, run titan member remove")
      const endpoints = [1, 2].flatMap((n) => ["--endpoint", url(n)])
      const { stdout } = await Effect.runPromise(runHere(["status", ...endpoints, "--timeout-ms", "30000"]))
      assert.match(stdout, new RegExp(`two processes ran as n3 .* at ${url(3)} and a copy at ${url(4)}`))
      await n1.put("c", "1")
      await replicated(url(3), "c")
      await original.close()
      assert.include(await failure(copy()), "was refused as a copy")
    }))
})
