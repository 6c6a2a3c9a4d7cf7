/** Serves a till with the Titan at a path. From 0.6.0 on, it also prints the till's events. */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import type * as Current from "../../src/index.ts"

const payload = { order: Schema.String }

export const tillOf = ({ Machine }: typeof Current, hasKeys: boolean) => {
  const key = hasKeys ? { primaryKey: ({ order }: { readonly order: string }) => order } : {}
  return Machine.make("till", {
    commands: [Rpc.make("Pay", { payload, success: Schema.Int, ...key })],
    queries: [Rpc.make("Total", { success: Schema.Int })],
    event: Schema.String
  })
}

if (import.meta.main) {
  const [path = "", release, id = "", directory = "", ...urls] = process.argv.slice(2)
  const titan: typeof Current = await import(path)
  const peers = Object.fromEntries(urls.map((url, i) => [`n${i + 1}`, url]))
  const Till = tillOf(titan, release === "second")
  const till = Till.implement({ state: Schema.Int, initial: 0 })({
    Pay: (total, { order }) => Result.succeed({ state: total + 1, result: total + 1, events: [order] }),
    Total: (total) => Result.succeed(total)
  })
  const mail = release === "second"
    ? Till.layerConsumer("mail", { start: "oldest" }, (event) => Console.log(`mailed ${event}`))
    : Layer.empty
  const server = titan.Server.layer({ id, peers, directory, machines: { till } })
  await Effect.runPromise(Layer.launch(mail.pipe(Layer.provide(Till.layerClient()), Layer.provide(server))))
}
