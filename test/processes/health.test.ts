/** @module-tag slow */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Titan from "../cli/titan.ts"
import { NotReady } from "./LocalCluster.ts"
import { withCluster } from "./withCluster.ts"

interface Row {
  readonly id: string
  readonly reachable: boolean
}

interface Report {
  readonly ok: boolean
  readonly findings: ReadonlyArray<{ readonly check: string; readonly verdict: string; readonly found: string }>
}

const ask = (url: string) =>
  Effect.promise(async () => {
    const response = await fetch(url)
    return { status: response.status, text: await response.text() }
  })

const answering = (url: string, pattern: RegExp) =>
  ask(url).pipe(
    Effect.filterOrFail(({ text }) => pattern.test(text), ({ text }) => new NotReady({ message: text })),
    Effect.retry({ schedule: Schedule.spaced(50), times: 400 })
  )

describe("three servers, when two stop one after the other", () => {
  it.live(
    "all appear in titan status; doctor and readyz report the problem, and livez stays unchanged",
    () =>
      withCluster((cluster) =>
        Effect.gen(function*() {
          yield* cluster.leader
          const [n1, n2, n3] = cluster.nodes
          if (n1 === undefined || n2 === undefined || n3 === undefined) return yield* Effect.die("three nodes")
          const titan = (...args: ReadonlyArray<string>) => Titan.runHere([...args, "--endpoint", n1.url])
          yield* answering(`${n1.url}/readyz?verbose`, /^readyz check passed$/m)

          yield* n3.stop("SIGKILL")
          const status = yield* titan("status")
          assert.match(status.stdout, /^n2 +\w+ +\d+ /m)
          assert.match(status.stdout, /^n3 +Voter .* does not answer: connect ECONNREFUSED/m)
          assert.strictEqual(status.code, 0)

          yield* n2.stop("SIGKILL")
          const unready = yield* answering(
            `${n1.url}/readyz`,
            /no leader for [\d.]+ m?s: 1 of 3 voters reachable, n[23] and n[23] refused the connection/
          )
          assert.strictEqual(unready.status, 503)
          assert.include(unready.text, "NotReady")
          assert.deepStrictEqual(yield* ask(`${n1.url}/livez`), { status: 200, text: "{\"status\":\"ok\"}" })

          const doctor = yield* titan("doctor", "--data-dir", n1.dataDir, "--json")
          const { findings, ok }: Report = JSON.parse(doctor.stdout)
          assert.deepStrictEqual([doctor.code, ok], [1, false])
          assert.deepInclude(findings[0], { check: "servers", verdict: "fail" })
          assert.includeMembers(
            findings.map(({ check }) => check),
            ["versions", "clocks", "event loops", "fsync", "disk space", "processor", "open files"]
          )

          const watching = yield* Titan.start(["status", "--watch", "--json", "--endpoint", n1.url])
          const twice = yield* watching.printed(/\n.*\n/)
          watching.process.kill("SIGINT")
          assert.strictEqual((yield* watching.ended).code, 0)
          const [first = "", second = ""] = twice.split("\n")
          for (const line of [first, second]) {
            const rows: ReadonlyArray<Row> = JSON.parse(line)
            assert.deepStrictEqual(rows.map(({ id, reachable }) => [id, reachable]), [
              ["n1", true],
              ["n2", false],
              ["n3", false]
            ])
          }
        }).pipe(Effect.scoped)
      ),
    { tags: "long/cli", timeout: 120_000 }
  )
})
