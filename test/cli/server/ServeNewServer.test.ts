/**
 * Tests `titan serve` for a new server whose peers belong to an existing cluster, and for a
 * directory of a cluster with another name.
 *
 * @module-tag slow
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { existsSync, rmSync } from "node:fs"
import * as Titan from "../titan.ts"

const timing = [...Titan.patient, "--heartbeat-ms", "200"]

describe("titan serve", () => {
  it.live("waits if a peer belongs to an existing cluster, and joins once it is added", () =>
    Effect.gen(function*() {
      const port = yield* Titan.freePorts(3)
      const path = yield* Titan.directory
      const url = (n: number) => `http://127.0.0.1:${port + n - 1}`
      const serve = (n: number, of: number) => {
        const peers = Array.from({ length: of }, (_, i) => ["--peer", `n${i + 1}=${url(i + 1)}`]).flat()
        return Titan.start(["serve", "--id", `n${n}`, "--data-dir", `${path}/n${n}`, ...peers, ...timing])
      }
      const titan = (...args: ReadonlyArray<string>) =>
        Titan.runHere([...args, "--endpoint", url(1), "--timeout-ms", "30000"])
      const n1 = yield* serve(1, 1)
      yield* n1.printed(/leads the cluster/)
      assert.strictEqual((yield* titan("put", "k", "v")).code, 0)
      const n2 = yield* serve(2, 3)
      const n3 = yield* serve(3, 3)
      for (const one of [n2, n3]) {
        yield* one.printed(/n1 belongs to an existing cluster.* run titan member add n/)
      }
      for (const n of [2, 3]) assert.strictEqual((yield* titan("member", "add", `n${n}`, url(n))).code, 0)
      yield* n2.printed(/another configuration is in force/)
      // The name with which n2 was started stands for another cluster, and must not be checked
      // against the right one later.
      assert.deepStrictEqual([1, 2].map((n) => existsSync(`${path}/n${n}/cluster`)), [true, false])
      const list = yield* titan("member", "list")
      assert.include(list.stdout, "3 voters (n1 n2 n3)")
      const found = yield* Effect.promise(() => fetch(`${url(3)}/v1/kv/k`).then((answer) => answer.text()))
      assert.strictEqual(found, "v")
    }))

  it.live(
    "refuses to list further servers in --peer if it has begun a cluster of one",
    () =>
      Effect.gen(function*() {
        const port = yield* Titan.freePorts(2)
        const path = yield* Titan.directory
        const restarted = Effect.fnUntraced(function*(...ids: ReadonlyArray<string>) {
          const peers = ids.flatMap((id, i) => ["--peer", `${id}=http://127.0.0.1:${port + i}`])
          const server = yield* Titan.start([
            "serve",
            "--id",
            "n1",
            "--data-dir",
            path,
            "--log-format",
            "logfmt",
            ...peers
          ])
          if (ids.length === 1) {
            yield* Titan.untilStored(server, port)
            server.process.kill("SIGTERM")
          }
          const { code, stderr, stdout } = yield* server.ended
          return { code, text: stdout + stderr }
        })
        assert.strictEqual((yield* restarted("n1")).code, 0)
        const refused = yield* restarted("n1", "n2")
        assert.notStrictEqual(refused.code, 0)
        assert.match(refused.text, /--peer lists 2 servers, but .* holds a cluster of only n1.* --join http/)
        const again = yield* restarted("n1")
        assert.strictEqual(again.code, 0)
        assert.notInclude(again.text, "--peer differs")
      }),
    { tags: "long/cli" }
  )

  it.live(
    "is not added if it has started another cluster; the error names that cluster and says how to join",
    () =>
      Effect.gen(function*() {
        const port = yield* Titan.freePorts(2)
        const path = yield* Titan.directory
        const url = (n: number) => `http://127.0.0.1:${port + n - 1}`
        const serve = (n: number, ...how: ReadonlyArray<string>) =>
          Titan.start(["serve", "--id", `n${n}`, "--data-dir", `${path}/n${n}`, ...how])
        const n1 = yield* serve(1, "--peer", `n1=${url(1)}`)
        const n2 = yield* serve(2, "--peer", `n2=${url(2)}`)
        for (const one of [n1, n2]) yield* one.printed(/leads the cluster/)
        const titan = (...args: ReadonlyArray<string>) => Titan.runHere([...args, "--endpoint", url(1)])

        const refused = yield* titan("member", "add", "n2", url(2))
        assert.strictEqual(refused.code, 3)
        assert.match(
          refused.stderr,
          /n2 was not added: it belongs to another cluster, [0-9a-f]{16}, with the voters n2/
        )
        const advice = `stop n2, delete its data directory, and start it with --join ${
          url(1)
        } and only its own URL in --peer`
        assert.include(refused.stderr, advice)
        assert.notInclude((yield* titan("member", "list")).stdout, "n2")

        n2.process.kill("SIGTERM")
        yield* n2.ended
        rmSync(`${path}/n2`, { recursive: true })
        yield* serve(2, "--listen", new URL(url(2)).host, "--join", url(1))
        const added = yield* titan("member", "add", "n2", url(2), "--timeout-ms", "30000")
        assert.deepStrictEqual([added.code, added.stderr], [0, ""])
        assert.include(added.stdout, "n2 is a voter; 2 voters (n1 n2)")
      }),
    { tags: "long/cli" }
  )

  it.live(
    "advises to replace a voter that returns with an empty directory and another list, or to remove it first",
    () =>
      Effect.gen(function*() {
        const port = yield* Titan.freePorts(3)
        const path = yield* Titan.directory
        const url = (n: number) => `http://127.0.0.1:${port + n - 1}`
        const serve = (n: number, of: number) => {
          const peers = Array.from({ length: of }, (_, i) => ["--peer", `n${i + 1}=${url(i + 1)}`]).flat()
          return Titan.start(["serve", "--id", `n${n}`, "--data-dir", `${path}/n${n}`, ...peers, ...timing])
        }
        const lost = yield* serve(1, 3)
        yield* serve(2, 3)
        yield* serve(3, 3)
        const titan = (...args: ReadonlyArray<string>) =>
          Titan.runHere([...args, "--endpoint", url(2), "--endpoint", url(3), "--timeout-ms", "30000"])
        assert.strictEqual((yield* titan("put", "k", "v")).code, 0)
        yield* Effect.repeat(titan("member", "list"), { until: ({ stdout }) => !stdout.includes("not yet") })
        lost.process.kill("SIGKILL")
        yield* lost.ended
        rmSync(`${path}/n1`, { recursive: true })

        const { code, stderr, stdout } = yield* Effect.flatMap(serve(1, 2), ({ ended }) => ended)
        assert.strictEqual(code, 1)
        assert.notMatch(stdout + stderr, /(?<!titan member remove n1 first, [^.]*)titan member add/)
        assert.match(stdout + stderr, /existing cluster.* has a member n1 already.* titan member replace n1 NEW=URL/)
        const added = yield* Effect.repeat(titan("member", "add", "n1", url(1)), {
          until: ({ stdout }) => stdout.includes("does not hear from it")
        })
        assert.strictEqual(added.code, 0)
        assert.match(
          added.stdout,
          /^n1 is a voter; .*run titan member replace n1 NEW=URL.*titan member remove n1 first/m
        )
      }),
    { tags: "long/cli" }
  )

  it.live("refuses a directory of a cluster with another name, and shows both names", () =>
    Effect.gen(function*() {
      const port = yield* Titan.freePorts(1)
      const path = yield* Titan.directory
      const serve = (...args: ReadonlyArray<string>) =>
        Titan.start(["serve", "--id", "n1", "--data-dir", path, "--peer", `n1=http://127.0.0.1:${port}`, ...args])
      const one = yield* serve("--cluster", "one")
      yield* Titan.untilStored(one, port)
      one.process.kill("SIGTERM")
      assert.strictEqual((yield* one.ended).code, 0)
      const { code, stderr } = yield* Effect.flatMap(serve("--cluster", "two"), ({ ended }) => ended)
      assert.strictEqual(code, 1)
      assert.include(stderr, `holds data of cluster "one", and --cluster says "two"`)
      assert.include(stderr, "Start this server with --cluster one, or give it another --data-dir")
    }))
})
