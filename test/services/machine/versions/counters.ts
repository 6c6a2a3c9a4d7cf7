/** Releases of a counter that differ in the result of `Put`, a command with an idempotency key. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as Machine from "../../../../src/services/Machine.ts"
import { RaftClient } from "../../../../src/services/RaftClient.ts"

type Any = Schema.Codec<unknown, unknown>

export interface Shape {
  readonly success: Any
  readonly result?: unknown
  readonly error?: Any
  /** If this is set, `Put` fails with it. */
  readonly failure?: unknown
  readonly tag?: string
  readonly hasKey?: boolean
  /** The result of a second command with a key, which no test calls. */
  readonly other?: Any
  readonly options?: object
}

const Count = Rpc.make("Count", { success: Schema.Int })

export type Release = Machine.Implementation<unknown, number, Machine.Procedure, typeof Count>

const primaryKey = ({ key }: { readonly key: number }): string => String(key)

const commandOf = ({ error = Schema.Never, hasKey = true, success, tag = "Put" }: Shape) =>
  Rpc.make(tag, { payload: { key: Schema.Int }, success, error, ...(hasKey && { primaryKey }) })

export const release = (shape: Shape): Release => {
  const { failure, options, other, result } = shape
  const commands = [shape, ...other === undefined ? [] : [{ tag: "Other", success: other }]].map(commandOf)
  const handle = (count: number) =>
    failure === undefined ? Result.succeed({ state: count + 1, result }) : Result.fail(failure)
  const definition = Machine.make("counter", { commands, queries: [Count], ...options })
  return definition.implement({ state: Schema.Int, initial: 0 })({
    ...Object.fromEntries(commands.map(({ _tag }) => [_tag, handle])),
    Count: Result.succeed
  } as never) as never
}

/** Returns a machine with both versions. */
export const following = (first: Release, shape: Shape): Release =>
  Machine.upgrade(first, release({ ...shape, options: { version: 2, previous: first.definition } }))

export const put = Effect.fnUntraced(
  function*({ definition }: Release, target: RaftClient["Service"], key: number, alone = false) {
    const layer = definition.layerClient({ alone })
    const client = yield* definition.client.pipe(Effect.provide(layer), Effect.provideService(RaftClient, target))
    return yield* (Reflect.get(client, "Put") as (payload: object) => Effect.Effect<unknown, unknown>)({ key })
  }
)
