/** A server that was removed while it was down returns, as a real process with `--join`. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as LocalCluster from "../../processes/LocalCluster.ts"
import { temporaryDirectory } from "../../processes/withCluster.ts"
import * as Titan from "../titan.ts"

const until = (url: string, args: ReadonlyArray<string>, wanted: string) =>
  Effect.repeat(Titan.runHere([...args, "--endpoint", url]), {
    until: ({ stdout }) => stdout.includes(wanted),
    schedule: Schedule.spaced(100)
  })

it.live(
  "a removed server says so in its log, its probe and its status, and stays outside",
  () =>
    Effect.gen(function*() {
      const root = yield* temporaryDirectory
      const cluster = yield* LocalCluster.make({ size: 2, sizeMax: 3, root, args: LocalCluster.patient })
      const leader = yield* cluster.leader
      const other = cluster.nodes.find((node) => node !== leader) ?? assert.fail("two nodes")
      const n3 = yield* cluster.join()
      yield* until(leader.url, ["member", "list"], "3 voters")
      yield* until(n3.url, ["status"], "3 of 3 voters are up")
      yield* n3.stop("SIGKILL")
      yield* until(leader.url, ["member", "remove", "n3"], "2 voters")
      // Only the leader that has removed a server goes on sending to it, for a while.
      yield* until(leader.url, ["transfer-leader", other.id], other.id)
      const { term } = yield* LocalCluster.status(other.url)

      yield* n3.start
      const { stdout } = yield* until(n3.url, ["status"], "n3 was removed from its cluster while it was down")
      assert.include(stdout, "2 of 2 voters are up")
      assert.notMatch(stdout, /no leader|titan recover/)
      const probe = yield* Effect.promise(async () => {
        const response = await fetch(`${n3.url}/readyz`)
        return `${response.status} ${await response.text()}`
      })
      assert.match(probe, /^503 .*n3 was removed from its cluster. Stop it/)
      yield* n3.stop("SIGTERM")
      assert.include(n3.output(), "n3 was removed from its cluster. Stop it")
      assert.strictEqual((yield* LocalCluster.status(other.url)).term, term)
      assert.notInclude((yield* until(other.url, ["member", "list"], "voters")).stdout, "n3")
    }).pipe(Effect.scoped),
  { tags: "long/cli" }
)
