/**
 * Runs three web servers without Effect, each with a Titan server, and stops one.
 *
 * @module-tag slow
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { join } from "node:path"
import { connect } from "../../src/promise.ts"
import { directory, start } from "../cli/titan.ts"
import { freePorts } from "./LocalCluster.ts"

const program = join(import.meta.dirname, "webServer.ts")

/** Waits until one of the programs writes reports, and returns its position. */
const writerOf = (programs: ReadonlyArray<Effect.Success<ReturnType<typeof start>>>) =>
  Effect.raceAllFirst(programs.map(({ printed }, i) => Effect.as(printed(/report begun/), i)))

it.live("three web servers are a cluster, and one finishes its work before it hands over and stops", () =>
  Effect.gen(function*() {
    const cwd = yield* directory
    const port = yield* freePorts(6)
    const all = yield* Effect.forEach([0, 1, 2], (i) => start([`w${i}`, String(port)], { cwd, program }))
    const writer = yield* writerOf(all)
    const visit = (i: number) =>
      Effect.promise(async () => Number(await (await fetch(`http://127.0.0.1:${port + 3 + i}/`)).text()))
    assert.deepStrictEqual(yield* Effect.forEach([0, 1, 2], visit), [1, 2, 3])

    all[writer]?.process.kill("SIGTERM")
    const { code, stdout } = yield* all[writer]?.ended ?? Effect.die("there is no writer")
    assert.deepStrictEqual([code, stdout], [0, "report begun\nreport finished\n"])

    const left = [0, 1, 2].filter((i) => i !== writer)
    yield* writerOf(left.flatMap((i) => all[i] ?? []))
    assert.deepStrictEqual(yield* Effect.forEach(left, visit), [4, 5])
    yield* Effect.promise(async () => {
      await using client = connect({ endpoints: left.map((i) => `http://127.0.0.1:${port + i}`) })
      assert.strictEqual((await client.get("report"))?.text(), `w${writer}`)
    })
  }))
