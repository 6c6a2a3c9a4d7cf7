/**
 * Configuration from the key-value store. It is live: a `Config` has the present value whenever the
 * program reads it.
 *
 * ```ts
 * import { Config, Effect, Layer } from "effect"
 * import { KeyValueClient, KeyValueConfig, RaftClientHttp } from "titan-raft"
 *
 * const price = Effect.gen(function*() {
 *   return (yield* Config.Boolean("new-prices").pipe(Config.withDefault(false))) ? 12 : 10
 * })
 *
 * const Live = KeyValueConfig.layer("config/").pipe(
 *   Layer.provide(KeyValueClient.KeyValueClient.layer),
 *   Layer.provide(RaftClientHttp.layer({ endpoints: ["http://127.0.0.1:7101"] }))
 * )
 * ```
 *
 * @since 0.2.0
 */
import * as ConfigProvider from "effect/ConfigProvider"
import * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import type * as Scope from "effect/Scope"
import { layerPer } from "../../services/composition/LayerPerService.ts"
import * as LiveKeys from "./client/LiveKeys.ts"
import { KeyValueClient, type RangeError } from "./KeyValueClient.ts"

/**
 * Splits the keys at `/`, and returns the names of the children of each path. For the key
 * "db/host", the path "" has the child "db", and the path "db" has the child "host".
 */
const listChildren = (prefix: string, keys: Iterable<string>): ReadonlyMap<string, ReadonlySet<string>> => {
  const children = new Map<string, Set<string>>()
  for (const key of keys) {
    const path = key.slice(prefix.length).split("/")
    for (const [depth, name] of path.entries()) {
      const parent = path.slice(0, depth).join("/")
      const names = children.get(parent)
      if (names === undefined) children.set(parent, new Set([name]))
      else names.add(name)
    }
  }
  return children
}

/** Returns true for the names "0", "1", "2", …, which make a list. */
const isList = (names: ReadonlySet<string>): boolean =>
  Array.from({ length: names.size }, (_, i) => String(i)).every((name) => names.has(name))

const makeNode = (
  value: string | undefined,
  names: ReadonlySet<string> | undefined
): ConfigProvider.Node | undefined => {
  if (names === undefined) return value === undefined ? undefined : ConfigProvider.makeValue(value)
  return isList(names) ? ConfigProvider.makeArray(names.size, value) : ConfigProvider.makeRecord(names, value)
}

/**
 * Makes a `ConfigProvider` from the keys that start with `prefix`.
 *
 * **Details**
 *
 * The parts of a path are separated by `/`, so `Config.nested(Config.String("host"), "db")` reads
 * the key `config/db/host`. Keys that end with 0, 1, 2, … make a list. The provider keeps a copy of
 * the keys in memory and follows their changes. While no server answers, it has the last known
 * values.
 *
 * **When to use**
 *
 * Use to combine the provider with others, or to change its paths. `layer` installs it.
 *
 * **Example** (Names in capitals, as for environment variables)
 *
 * ```ts
 * import { ConfigProvider, Effect } from "effect"
 * import { KeyValueConfig } from "titan-raft"
 *
 * const provider = Effect.map(KeyValueConfig.make("config/"), ConfigProvider.constantCase)
 * ```
 *
 * @category constructors
 * @since 0.2.0
 */
export const make = Effect.fnUntraced(function*(
  prefix: string
): Effect.fn.Return<ConfigProvider.ConfigProvider, RangeError, KeyValueClient | Scope.Scope> {
  const live = yield* LiveKeys.make(yield* KeyValueClient, prefix)
  let version = -1
  let children: ReadonlyMap<string, ReadonlySet<string>> = new Map()
  return ConfigProvider.make((path) =>
    Effect.sync(() => {
      if (version !== live.version) {
        version = live.version
        children = listChildren(prefix, live.values.keys())
      }
      const name = path.join("/")
      return makeNode(live.values.get(prefix + name), children.get(name))
    })
  )
})

/**
 * Lets `Config` read the keys that start with `prefix`. A name that has no key falls back to the
 * previous `ConfigProvider`, such as the environment variables.
 *
 * End the prefix with `/`. Programs see all changes of one transaction together.
 *
 * **Example** (A feature flag that an operator can switch at any time)
 *
 * ```ts
 * import { Config, Effect } from "effect"
 * import { KeyValueConfig } from "titan-raft"
 *
 * const Flags = KeyValueConfig.layer("config/")
 *
 * const checkout = Effect.gen(function*() {
 *   const isNew = yield* Config.Boolean("new-checkout").pipe(Config.withDefault(false))
 *   return isNew ? "new" : "old"
 * }).pipe(Effect.provide(Flags))
 * ```
 *
 * @category layers
 * @since 0.2.0
 */
export const layer = (prefix: string): Layer.Layer<never, RangeError, KeyValueClient> =>
  layerPer(KeyValueClient, () => ConfigProvider.layerAdd(make(prefix), { asPrimary: true }))
