/** A program that sends itself a signal, and prints how its stand-in for a server closes. */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { writeSync } from "node:fs"
import { closingAtSignal } from "../../../src/server/start/StopSignals.ts"

const [signal = "SIGTERM", behavior] = process.argv.slice(2)
const closing = Deferred.makeUnsafe<void>()

const server = (name: string): Layer.Layer<never> =>
  closingAtSignal(Layer.effectDiscard(Effect.addFinalizer(Effect.fnUntraced(function*() {
    yield* Deferred.succeed(closing, undefined)
    if (behavior === "throws") void Promise.reject(new Error("a call has failed"))
    if (behavior === "repeats") process.kill(process.pid, signal)
    yield* Effect.sleep(20)
    writeSync(1, `${name} closed\n`)
  }))))

if (behavior === "listens") process.once(signal, () => process.exit(7))

const program = Effect.andThen(Effect.sync(() => process.kill(process.pid, signal)), Deferred.await(closing))
setInterval(() => {}, 1000)
await Effect.runPromise(Effect.provide(program, [server("a"), server("b")]))
process.exit(1)
