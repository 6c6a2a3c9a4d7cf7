/** @module-tag slow */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { serve } from "../singleServer.ts"
import * as Titan from "../titan.ts"

interface Reported {
  readonly status: { readonly snapshotIndex: number; readonly prevLogIndex: number }
}

type Run = (...args: ReadonlyArray<string>) => Effect.Effect<Titan.Ended>

/** Writes a key `count` times, and returns the revision of the first write. */
const write = Effect.fnUntraced(function*(titan: Run, count: number) {
  const [first] = yield* Effect.replicateEffect(titan("put", "k", "v", "--json"), count)
  return (JSON.parse(first?.stdout ?? "") as { revision: number }).revision
})

/** Waits until `titan status --json` shows such a status for the first server. */
const reports = (titan: Run, isSo: (status: Reported["status"]) => boolean) =>
  Effect.flatMap(titan("status", "--json"), ({ stdout }) => {
    const [first] = JSON.parse(stdout) as ReadonlyArray<Reported>
    return first !== undefined && isSo(first.status) ? Effect.void : Effect.fail(stdout)
  }).pipe(Effect.retry({ schedule: Schedule.spaced(50), times: 400 }), Effect.orDie)

describe("titan get and list with --consistency", () => {
  it.live("print the value for every consistency; only the JSON of stale reads says how old the answer may be", () =>
    Effect.gen(function*() {
      const { process, titan } = yield* serve(["--lease-reads"])
      const { revision } = JSON.parse((yield* titan("put", "k", "v", "--json")).stdout) as { revision: number }
      for (const consistency of ["linearizable", "lease", "follower", "stale"]) {
        const got = yield* process("get", "k", "--consistency", consistency)
        assert.deepInclude(got, { code: 0, stdout: "v" }, consistency)
      }
      const stale = yield* titan("get", "k", "--consistency", "stale", "--min-index", `${revision}`, "--json")
      const { leaderContactAgeMs, ...answer } = JSON.parse(stale.stdout) as { leaderContactAgeMs: number }
      assert.deepStrictEqual(answer as object, {
        key: "k",
        value: "dg==",
        revision,
        version: 1,
        appliedIndex: revision
      })
      assert.isTrue(Number.isInteger(leaderContactAgeMs), stale.stdout)
      assert.notInclude((yield* titan("get", "k", "--json")).stdout, "appliedIndex")
      const listed = JSON.parse((yield* titan("list", "--consistency", "stale", "--json")).stdout) as {
        appliedIndex: number
      }
      assert.strictEqual(listed.appliedIndex, revision)
      assert.strictEqual((yield* titan("get", "none", "--consistency", "stale")).code, 3)
    }))

  it.live(
    "work at every server of three for follower reads, and for stale reads from the revision just written",
    () =>
      Effect.gen(function*() {
        const port = yield* Titan.freePorts(3)
        const path = yield* Titan.directory
        const cluster = yield* Titan.start(["dev", "--port", String(port), "--data-dir", path, ...Titan.patient])
        yield* cluster.printed(/Ctrl-C stops all/)
        const urls = [0, 1, 2].map((i) => `http://127.0.0.1:${port + i}`)
        const written = yield* Titan.runHere(["put", "k", "v", "--json", ...urls.flatMap((url) => ["--endpoint", url])])
        const { revision } = JSON.parse(written.stdout) as { revision: number }
        for (const url of urls) {
          for (const query of ["follower", `stale&min-index=${revision}`]) {
            const answer = yield* Effect.promise(() =>
              fetch(`${url}/v1/kv/k?consistency=${query}`, { redirect: "manual" })
            )
            assert.strictEqual(answer.status, 200)
            assert.strictEqual(yield* Effect.promise(() => answer.text()), "v")
          }
        }
      }),
    { tags: "long/cli" }
  )

  it.live("exit with 4 and name the min-index if no server applies it in time", () =>
    Effect.gen(function*() {
      const { titan } = yield* serve([])
      const index = "140000000000000"
      const args = ["get", "k", "--consistency", "stale", "--min-index", index, "--timeout-ms", "2000"]
      const { code, stderr } = yield* titan(...args)
      assert.strictEqual(code, 4)
      assert.match(stderr, new RegExp(`not answered.*no sign that index ${index} is applied there within \\d+ ms`))
    }))
})

describe("snapshots", () => {
  it.live("are taken by titan snapshot take, which exits with 1 if a server is down and with 4 if all are; titan status shows them", () =>
    Effect.gen(function*() {
      const { titan, url } = yield* serve([])
      const down = `http://127.0.0.1:${yield* Titan.freePorts(1)}`
      yield* titan("put", "k", "v")
      const taken = yield* titan("snapshot", "take")
      assert.strictEqual(taken.code, 0, taken.stderr)
      assert.match(taken.stdout, /ENDPOINT +INDEX +TERM +BYTES +TOOK\n\S+ +\d+ +\d+ +\d+ +\d+ ms$/)
      assert.match(
        (yield* titan("status")).stdout,
        /LAST +COMMIT +APPLIED +SNAPSHOT .*\nn1 +Leader +\d+ +(\d+) +\1 +\1 +\1 /
      )
      const some = yield* titan("snapshot", "take", "--endpoint", down)
      assert.strictEqual(some.code, 1)
      assert.match(some.stdout, new RegExp(`${down} +- +unreachable: connect ECONNREFUSED`))
      assert.include(some.stderr, `no snapshot was confirmed by ${down}`)
      const json = yield* titan("snapshot", "take", "--endpoint", down, "--json")
      const rows = JSON.parse(json.stdout) as ReadonlyArray<{ url: string; reachable: boolean; taken: boolean }>
      assert.deepStrictEqual(rows.map((row) => [row.url, row.reachable, row.taken]), [
        [down, false, false],
        [url, true, true]
      ])
      assert.strictEqual((yield* Titan.runHere(["snapshot", "take", "--endpoint", down])).code, 4)
    }))

  it.live("are taken automatically according to flags and variables, and the log is then compacted", () =>
    Effect.gen(function*() {
      const { titan } = yield* serve(["--snapshot-entries", "4"], { TITAN_LOG_TAIL_ENTRIES: "0" })
      const first = yield* write(titan, 4)
      // The log of a new cluster begins with a snapshot, which does not count.
      yield* reports(
        titan,
        ({ prevLogIndex, snapshotIndex }) => snapshotIndex >= first && prevLogIndex === snapshotIndex
      )
    }))

  it.live("are taken by the servers of titan dev according to the settings of dev", () =>
    Effect.gen(function*() {
      const port = yield* Titan.freePorts(1)
      const args = ["dev", "--nodes", "1", "--port", String(port), "--data-dir", yield* Titan.directory]
      const cluster = yield* Titan.start([...args, "--snapshot-entries", "3", "--no-lease-reads"], {
        env: { TITAN_CLOCK_DRIFT_PERCENT: "7" }
      })
      yield* cluster.printed(/Ctrl-C stops all/)
      const titan = (...rest: ReadonlyArray<string>) =>
        Titan.runHere([...rest, "--endpoint", `http://127.0.0.1:${port}`])
      const first = yield* write(titan, 3)
      yield* reports(titan, ({ snapshotIndex }) => snapshotIndex >= first)
    }))
})
