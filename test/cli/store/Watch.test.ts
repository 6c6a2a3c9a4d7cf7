/**
 * Tests `titan watch` as a process, with one server, and with three servers when one fails.
 *
 * @module-tag slow
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as LocalCluster from "../../processes/LocalCluster.ts"
import { temporaryDirectory } from "../../processes/withCluster.ts"
import { serve } from "../singleServer.ts"
import * as Titan from "../titan.ts"

const revisionOf = ({ stdout }: Titan.Ended): string => /\d+/.exec(stdout)?.[0] ?? "none"

/** Starts a watch, and waits until it tells on stderr that it has begun. */
const watching = Effect.fnUntraced(function*(...args: ReadonlyArray<string>) {
  const watch = yield* Titan.start(["watch", ...args])
  yield* watch.printed(/Ctrl-C ends it/)
  return watch
})

describe("titan watch", () => {
  it.live(
    "prints a line for each change of the keys, now or since an earlier revision, until Ctrl-C",
    () =>
      Effect.gen(function*() {
        const { titan, url } = yield* serve([])
        const watch = yield* watching("config/", "--previous", "--endpoint", url)
        const revisions = [
          revisionOf(yield* titan("put", "config/port", "80")),
          revisionOf(yield* titan("put", "other", "x")),
          revisionOf(yield* titan("put", "config/port", "8080")),
          revisionOf(yield* titan("delete", "config/port"))
        ]
        yield* watch.printed(/delete/)
        watch.process.kill("SIGINT")
        const lines = [
          `${revisions[0]}  put     config/port  80`,
          `${revisions[2]}  put     config/port  8080  (before: 80)`,
          `${revisions[3]}  delete  config/port  (before: 8080)`
        ]
        assert.deepInclude(yield* watch.ended, { code: 0, stdout: `${lines.join("\n")}\n` })

        const past = yield* watching("other", "--key", "--from", revisions[0] ?? "", "--endpoint", url)
        yield* past.printed(new RegExp(`${revisions[1]}  put     other  x\n`))
        const deletes = yield* watching("", "--only", "delete", "--from", revisions[0] ?? "", "--endpoint", url)
        assert.notInclude(yield* deletes.printed(/ delete /), " put ")
      }).pipe(Effect.scoped),
    30_000
  )

  it.live("waits for a cluster that starts later", () =>
    Effect.gen(function*() {
      const url = `http://127.0.0.1:${yield* Titan.freePorts(1)}`
      const watch = yield* Titan.start(["watch", "", "--endpoint", url, "--timeout-ms", "500"])
      yield* watch.printed(/a watch waits until the cluster answers/)
      const data = ["--data-dir", yield* Titan.directory]
      yield* Titan.start(["serve", "--id", "n1", "--peer", `n1=${url}`, ...data])
      yield* watch.printed(/Ctrl-C ends it/)
      yield* Titan.runHere(["put", "a", "one", "--endpoint", url])
      yield* watch.printed(/put     a  one/)
    }).pipe(Effect.scoped), 60_000)

  it.live("runs a command for each change, and ends if that fails", () =>
    Effect.gen(function*() {
      const { titan, url } = yield* serve([])
      const script = "echo \"$TITAN_WATCH_TYPE $TITAN_WATCH_KEY: $(cat)\"; test $TITAN_WATCH_TYPE = put"
      const watch = yield* watching("a", "--endpoint", url, "--", "sh", "-c", script)
      yield* titan("put", "a1", "one")
      yield* titan("put", "a2", "two")
      const revision = revisionOf(yield* titan("delete", "a1"))
      yield* titan("put", "a3", "three")
      const { code, stderr, stdout } = yield* watch.ended
      assert.deepStrictEqual([code, stdout], [1, "put a1: one\nput a2: two\ndelete a1: \n"])
      assert.include(
        stderr,
        `sh ended with exit code 1 for the change of a1, and the watch has ended. To repeat this change, add --from ${revision}`
      )
    }).pipe(Effect.scoped), 30_000)

  it.live("ends when changes are missing, and when nobody reads its output", () =>
    Effect.gen(function*() {
      const { titan, url } = yield* serve([])
      const revision = revisionOf(yield* titan("put", "a", "1"))
      yield* titan("put", "a", "2")
      yield* titan("compact")
      const late = yield* titan("watch", "a", "--from", revision)
      assert.strictEqual(late.code, 3)
      assert.match(late.stderr, /the history up to revision \d+ no longer exists/)

      const unread = yield* watching("a", "--endpoint", url)
      unread.process.stdout?.destroy()
      yield* titan("put", "a", "3")
      assert.strictEqual((yield* unread.ended).code, 0)
    }).pipe(Effect.scoped), 30_000)

  it.live(
    "prints every change once as JSON, although servers fail, and resumes after a position",
    () =>
      Effect.gen(function*() {
        const cluster = yield* LocalCluster.make({ size: 3, root: yield* temporaryDirectory })
        const endpoints = cluster.urls.flatMap((url) => ["--endpoint", url])
        const put = (value: number) => Titan.runHere(["put", "n", String(value), "--timeout-ms", "20000", ...endpoints])
        const first = revisionOf(yield* put(0))
        const start = (...args: ReadonlyArray<string>) => Titan.start(["watch", "n", "--json", ...args, ...endpoints])
        const watch = yield* start("--from", first)
        yield* watch.printed(/"position"/)
        for (const value of [1, 2]) {
          yield* put(value)
          const leader = yield* cluster.leader
          yield* leader.stop("SIGKILL")
          yield* put(value * 10)
          yield* leader.start
        }
        const values = (output: string) =>
          output.trim().split("\n").map((line) =>
            JSON.parse(line) as { readonly value: string; readonly position: string }
          )
        const text = ({ value }: { readonly value: string }) => Buffer.from(value, "base64").toString()
        const all = values(yield* watch.printed(/"MjA="/))
        assert.deepStrictEqual(all.map(text), ["0", "1", "10", "2", "20"])
        const rest = yield* start("--after", all[2]?.position ?? "")
        assert.deepStrictEqual(values(yield* rest.printed(/"MjA="/)).map(text), ["2", "20"])
      }).pipe(Effect.scoped),
    { tags: "long/cli", timeout: 60_000 }
  )
})
