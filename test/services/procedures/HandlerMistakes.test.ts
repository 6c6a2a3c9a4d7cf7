/**
 * Runs the compiler on wrong handlers, and on unusual ones that are right.
 *
 * @module-tag slow
 */
import { assert, beforeAll, describe, it } from "@effect/vitest"
import { spawnSync } from "node:child_process"
import { mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join, resolve } from "node:path"

const root = resolve(import.meta.dirname, "../../..")

const prelude = `import { pipe, Result, Schema } from "effect"
import { Rpc } from "effect/rpc"
import * as Machine from ${JSON.stringify(join(root, "src/services/Machine.ts"))}
class Other extends Schema.TaggedError<Other>()("Other", {}) {}
const Lot = Schema.Struct({ price: Schema.Int, status: Schema.Literals(["open", "closed"]) })
const Lots = Machine.make("lots", {
  commands: [Rpc.make("Bid", { payload: { id: Schema.String }, success: Lot }), Rpc.make("Close", { payload: { id: Schema.String } })],
  queries: [Rpc.make("Count", { success: Schema.Int })],
  event: Schema.String
})
const result = { price: 1, status: "open" } as const
const plain = Lots.implement({ state: Lot, initial: result })
const timed = Lots.implement({ state: Lot, initial: result, usesTime: true })
const keep = <T,>(state: T) => Result.succeed({ state })
const same = <T,>(value: T): T => value
const ok: Parameters<typeof plain>[0] = { Close: keep, Bid: (state) => Result.succeed({ state, result }), Count: () => Result.succeed(1) }`
  .split("\n")

const wrongResult = "the result does not fit the success of the procedure"

/** A line of a program, the cause with which its message begins, and a detail of that message. */
const mistakes: ReadonlyArray<readonly [line: string, cause: string, detail?: string]> = [
  [
    `timed({ ...ok, Bid: (state) => Result.succeed({ state, result, timers: { a: { atMs: 1, command: { _tag: "Shut" } } } }) })`,
    "a timer needs atMs, and a command of this machine with its _tag and payload"
  ],
  [
    `plain({ ...ok, Bid: (state) => { return Result.succeed({ state, result: { ...result, price: "1" } }) } })`,
    wrongResult,
    `at: "result.price"; found: string; expected: number`
  ],
  [`plain({ ...ok, Bid: (state) => Result.succeed({ state }) })`, wrongResult, `at: "result"; found: undefined`],
  [
    `plain({ ...ok, Close: (state) => Result.succeed({ state }), Count: () => Result.succeed("1") })`,
    wrongResult,
    "found: string; expected: number"
  ],
  [`plain({ ...ok, Close: () => Result.succeed({ state: 1 }) })`, "the state does not fit its schema"],
  [`plain({ ...ok, Close: (state) => Result.succeed(state) })`, "a command must succeed with { state, result }"],
  [
    `plain({ ...ok, Close: (state) => Result.succeed({ state, events: [1] }) })`,
    "an event does not fit the schema event of the machine"
  ],
  [`plain({ ...ok, Close: () => Result.fail(new Other()) })`, "the procedure does not declare this error", "<Other>"],
  [`plain({ ...ok, Close: (state) => ({ state }) })`, "a handler must return Result.succeed or Result.fail"]
]

const otherMistakes = [
  `plain({ Close: keep, Count: ok.Count })`,
  `plain({ ...ok, Extra: keep })`,
  `plain({ Close: JSON.parse("") })`
]

/** These would be refused if the overload that explains mistakes were the only one. */
const correct = [
  `plain({ ...ok, Close: (state, _, { timeMs }) => Result.succeed({ state: { ...state, price: timeMs } }) })`,
  `plain({ ...ok, Bid: same((state, { id }) => Result.succeed({ state, result: { price: id.length, status: "open" } })) })`,
  `plain({ ...ok, Close(state, payload, at) { this.Bid(state, payload, at); return keep(state) } })`,
  `const piped: ReturnType<typeof plain> = pipe(ok, plain)`,
  `const named: typeof plain = (handlers: typeof ok) => plain(handlers)`,
  `const wrapped: typeof plain = (handlers) => plain({ ...handlers, Count: (state, none) => handlers.Count(state, none) })`,
  `const generic = <S,>(state: Schema.Codec<S, unknown>, initial: S) => Lots.implement({ state, initial })({ Close: keep, Bid: (state) => Result.succeed({ state, result }), Count: () => Result.succeed(1) })`
]

const lines = [...prelude, ...mistakes.map(([line]) => line), ...otherMistakes, ...correct]

let messages: ReadonlyArray<string>

const messagesOf = (line: string): ReadonlyArray<string> =>
  messages.filter((message) => message.startsWith(`main.mts(${lines.indexOf(line) + 1},`))

beforeAll(() => {
  const folder = mkdtempSync(join(tmpdir(), "titan-mistakes-"))
  symlinkSync(join(root, "node_modules"), join(folder, "node_modules"))
  writeFileSync(join(folder, "main.mts"), lines.join("\n"))
  const compilerOptions = { rootDir: "/", incremental: false, noUnusedLocals: false, plugins: [] }
  const settings = { extends: join(root, "tsconfig.json"), compilerOptions, include: ["main.mts"] }
  writeFileSync(join(folder, "tsconfig.json"), JSON.stringify(settings))
  const { stdout } = spawnSync(join(root, "node_modules/.bin/tsc"), ["--pretty", "false"], {
    cwd: folder,
    encoding: "utf8"
  })
  messages = stdout.trim().split(/\n(?! )/)
  return () => rmSync(folder, { recursive: true })
}, 120_000)

describe("the compiler", () => {
  it.each(mistakes)("names the cause before any type in %s", (line = "", cause, detail = "") => {
    const [message = "", ...others] = messagesOf(line)
    const [, , first = "", ...further] = message.split("\n")
    assert.isTrue(first.trim().startsWith(`Property '"${cause}"'`), message)
    assert.include(first, detail)
    assert.deepStrictEqual([...further, ...others], [])
  })

  it.each(otherMistakes)("refuses %s", (line) => {
    assert.isNotEmpty(messagesOf(line))
  })

  it("accepts correct handlers", () => {
    assert.deepStrictEqual([...prelude, ...correct].flatMap(messagesOf), [])
  })
})
