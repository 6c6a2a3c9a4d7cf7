/** A machine with every kind of payload, result and error, and servers that run it. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as Server from "../../../../src/server/Server.ts"
import * as Machine from "../../../../src/services/Machine.ts"

class SoldOut extends Schema.TaggedError<SoldOut>()("SoldOut", { left: Schema.BigInt }, { httpApiStatus: 409 }) {}
class Closed extends Schema.TaggedError<Closed>()("Closed", {}) {}

const Count = Schema.Int.pipe(Schema.withConstructorDefault(Effect.succeed(1)))

export const procedures = {
  commands: [
    Rpc.make("Buy", {
      payload: { order: Schema.String, count: Count },
      success: Schema.Int,
      error: Schema.Union([SoldOut, Closed]),
      primaryKey: ({ order }) => order
    }),
    Rpc.make("Add", { payload: { count: Schema.Int }, success: Schema.Int }),
    Rpc.make("Reset"),
    Rpc.make("Seal", { success: Schema.Redacted(Schema.String, { disallowJsonEncode: true }) })
  ],
  queries: [
    Rpc.make("Stock", { success: Schema.Int }),
    Rpc.make("Größe / Echo", {
      payload: { at: Schema.Date, pin: Schema.Redacted(Schema.String), box: Schema.Struct({ count: Count }) },
      success: Schema.Struct({ year: Schema.Int, pin: Schema.Redacted(Schema.String), count: Schema.BigInt })
    })
  ]
}

export const Shop = Machine.make("shop", procedures)

export const ShopLive = Shop.implement({ state: Schema.Int, initial: 10, roles: { Reset: "admin" } })({
  Buy: (stock, { count }) => {
    if (count === 0) return Result.fail(new Closed())
    return count > stock
      ? Result.fail(new SoldOut({ left: BigInt(stock) }))
      : Result.succeed({ state: stock - count, result: stock - count })
  },
  Add: (stock, { count }) => {
    if (count === 13) throw new Error("unlucky")
    return Result.succeed({ state: stock + count, result: stock + count })
  },
  Reset: () => Result.succeed({ state: 10 }),
  Seal: (state) => Result.succeed({ state, result: Redacted.make("hunter2") }),
  Stock: (stock) => Result.succeed(stock),
  "Größe / Echo": (_, { at, box, pin }) => Result.succeed({ year: at.getUTCFullYear(), pin, count: BigInt(box.count) })
})

export type Options = Omit<Server.StoreOptions, "stateMachine"> & Partial<Pick<Server.MachineOptions, "stateMachine">>

export const serve = (options: Options) =>
  Layer.build(Layer.provide(Server.layer(options as unknown as Server.StoreOptions), Logger.layer([])))

/** Sends a `POST` if there is a body, and follows no redirect. */
export const request = (url: string, body?: unknown, headers: Record<string, string> = {}) =>
  Effect.promise(async () => {
    const post = { method: "POST", body: typeof body === "string" ? body : JSON.stringify(body) }
    const response = await fetch(url, { headers, redirect: "manual", ...(body === undefined ? {} : post) })
    const json = JSON.parse(await response.text() || "\"no body\"")
    return { status: response.status, json, isTyped: response.headers.get("titan-failure") === "typed" }
  })
