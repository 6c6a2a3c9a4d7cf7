import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import { decodeCommand, isSame, type Version } from "../../../../../src/features/sql/model/Messages.ts"
import { CommandChain } from "../../../../../src/features/sql/server/leader/CommandChain.ts"
import { Overloaded } from "../../../../../src/services/errors/RaftErrors.ts"

const numbers = [0, 1, 2, 3]

it.effect.each(numbers)(
  "parts take effect once and in order if a full log delays part %i",
  (delayed) =>
    Effect.gen(function*() {
      const applied: Array<number> = []
      let version: Version = { term: 1, serial: 0 }
      let serial = 0
      let offers = 0
      const append = Effect.fnUntraced(function*(bytes: Uint8Array) {
        if (offers++ === delayed) return yield* new Overloaded()
        const command = decodeCommand(bytes)
        if (command?._tag === "Pages" && isSame(command.base, version)) {
          version = { term: 1, serial: command.serial }
          applied.push(...command.part)
          chain.onApplied(version)
        }
        return new Uint8Array()
      })
      const chain: CommandChain = new CommandChain(
        { append } as never,
        version,
        () => ({ term: 1, serial: ++serial }),
        () => {}
      )
      const sending = yield* Effect.forkChild(chain.send(...numbers.map((number) => Uint8Array.of(number))))
      yield* TestClock.adjust(1000)
      yield* Fiber.join(sending)
      assert.deepStrictEqual(applied, numbers)
      assert.isFalse(chain.isBroken)
      yield* chain.settled.await
    })
)
