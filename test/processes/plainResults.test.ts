/**
 * Gives the same random commands to a plain state machine of the release with feature level 2 and
 * of this version. Any difference would change the replay of a log from below level 3.
 *
 * @module-tag long/upgrades
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as References from "effect/References"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import { join } from "node:path"
import { codec } from "../../src/services/machine/encoding/ValueCodec.ts"
import * as PlainMachine from "../../src/services/named-machines/PlainMachine.ts"
import { StateMachine } from "../../src/services/StateMachine.ts"
import { Draws } from "../../src/testing/Draws.ts"
import { describeWith } from "../tools/describeWith.ts"
import { build, releaseOf } from "./releases.ts"

const names = ["a", "b", "0", "length", "length", "__proto__", "constructor", "toJSON"]

/** Follows a path as far as it leads to objects of the state. */
const objectAt = (state: object, path: ReadonlyArray<string>): object =>
  path.reduce((outer: object, name) => {
    const inner: unknown = Object.hasOwn(outer, name) ? Reflect.get(outer, name) : undefined
    return typeof inner === "object" && inner !== null ? inner : outer
  }, state)

const values: ReadonlyArray<(part: object) => unknown> = [
  () => 1,
  () => Number.NaN,
  () => undefined,
  () => new Date(0),
  () => [1, {}],
  () => ({ length: 2, b: {} }),
  (part) => part,
  (part) => ({ a: [part] })
]

const actions: ReadonlyArray<(target: object, name: string, value: unknown) => unknown> = [
  (target, name, value) => Reflect.set(target, name, value),
  (target, name, value) => Reflect.set(target, name, value) && target,
  (target, name) => Reflect.deleteProperty(target, name),
  (target, name) => [name in target, Object.keys(target)],
  (target, _, value) => Array.isArray(target) ? target.push(value) : { ...target }
]

const drawCommand = (draws: Draws) => {
  const path = () => Array.from({ length: draws.below(3) }, () => draws.pick(names))
  const action = draws.below(actions.length)
  const value = draws.below(values.length)
  return { action, value, target: path(), name: draws.pick(names), part: path() }
}

const machine = {
  initial: { a: { b: {} }, b: [{}] },
  apply: (state: object, { action, name, part, target, value }: ReturnType<typeof drawCommand>) =>
    actions[action]?.(objectAt(state, target), name, values[value]?.(objectAt(state, part)))
}

const text = codec(Schema.String)

/** Returns the reply to each command of a seed, and the snapshot after it. */
const outputsOf = Effect.fnUntraced(function*({ make }: typeof PlainMachine, seed: number) {
  const draws = new Draws(seed)
  const served = yield* Effect.provide(StateMachine, make(machine).layer)
  const outputs: Array<string> = []
  for (let index = 1; index <= 10; index++) {
    const replies = yield* served.apply([{ command: text.encode(JSON.stringify(drawCommand(draws))), index, term: 1 }])
    const snapshot = yield* Effect.catchDefect(
      Effect.flatMap(served.snapshot, Stream.runCollect),
      () => Effect.succeed([Buffer.from("no snapshot")])
    )
    outputs.push(Buffer.concat([...replies, ...snapshot]).toString("latin1"))
  }
  return outputs
}, Effect.provideService(References.MinimumLogLevel, "None"))

describeWith(["the git history"], "a plain state machine", () => {
  it.live("has the replies and snapshots of feature level 2", () =>
    Effect.gen(function*() {
      const release = releaseOf(2)
      yield* build(release)
      const path = join(release.directory, "dist/services/machines/PlainMachine.js")
      const released: typeof PlainMachine = yield* Effect.promise(() => import(path))
      for (let seed = 1; seed <= 500; seed++) {
        assert.deepStrictEqual(yield* outputsOf(PlainMachine, seed), yield* outputsOf(released, seed), `seed ${seed}`)
      }
    }))
})
