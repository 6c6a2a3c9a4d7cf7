/** Effect's `KeyValueStore` on the replicated store. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as EffectStore from "effect/persistence/KeyValueStore"
import * as Stream from "effect/Stream"
import { KeyValueClient } from "../../layers/kv/KeyValueClient.ts"
import { prefixOf } from "../../layers/kv/ReservedPrefixes.ts"
import { layerPer } from "../../services/composition/LayerPerService.ts"
import * as KnownOptions from "../../services/options/KnownOptions.ts"
import { AtomicUpdates } from "../expiring-state/AtomicUpdates.ts"
import { describe } from "../expiring-state/ErrorMessages.ts"
import { ExpiryLeases } from "../expiring-state/ExpiryLeases.ts"
import * as StoredValue from "./StoredValue.ts"

/**
 * Options of `layerKeyValueStore`.
 *
 * @category options
 * @since 0.2.0
 */
export interface KeyValueStoreOptions {
  /** Layers with different prefixes share no data. Any text is allowed. Default: `"default"`. */
  readonly prefix?: string | undefined
}

const identity = (bytes: Uint8Array): Uint8Array => bytes

const make = (store: KeyValueClient["Service"], prefix: string): EffectStore.KeyValueStore => {
  const failed = (method: string, key?: string) => (cause: { readonly message: string }) => {
    const message = describe(method, cause, prefix, key)
    return new EffectStore.KeyValueStoreError({ method, ...(key === undefined ? {} : { key }), message, cause })
  }
  const updates = new AtomicUpdates(store, new ExpiryLeases(store), { encode: identity, decode: identity }, 0)
  const read = <A>(method: string, key: string, convert: (stored: Uint8Array) => A) =>
    Effect.mapBoth(store.get(prefix + key), {
      onFailure: failed(method, key),
      onSuccess: Option.match({ onNone: () => undefined, onSome: ({ value }) => convert(value) })
    })
  const count = (method: string, keys: string | { readonly key: string }, key?: string) =>
    Effect.mapBoth(store.range(keys, { countOnly: true }), {
      onFailure: failed(method, key),
      onSuccess: (page) => page.count
    })
  const modify = <A extends string | Uint8Array>(
    method: string,
    key: string,
    convert: (stored: Uint8Array) => A,
    f: (value: A) => A
  ) =>
    Effect.mapError(
      updates.update(prefix + key, ({ value: stored }): { result: A | undefined; next?: { value: Uint8Array } } => {
        if (stored === undefined) return { result: undefined }
        const result = f(convert(stored))
        return { result, next: { value: StoredValue.encode(result) } }
      }),
      failed(method, key)
    )
  const clearPrefix = (method: string, start: string) =>
    Effect.mapBoth(store.deleteRange({ prefix: prefix + start }), {
      onFailure: failed(method, start === "" ? undefined : start),
      onSuccess: () => undefined
    })
  return EffectStore.make({
    get: (key) => read("get", key, StoredValue.toText),
    getUint8Array: (key) => read("getUint8Array", key, StoredValue.toBytes),
    set: (key, value) =>
      Effect.mapError(Effect.asVoid(store.put(prefix + key, StoredValue.encode(value))), failed("set", key)),
    remove: (key) => Effect.mapError(Effect.asVoid(store.delete(prefix + key)), failed("remove", key)),
    clear: clearPrefix("clear", ""),
    clearPrefix: (start) => clearPrefix("clearPrefix", start),
    size: count("size", prefix),
    keys: store.scan(prefix, { keysOnly: true }).pipe(
      Stream.map(({ key }) => key.slice(prefix.length)),
      Stream.runCollect,
      Effect.mapError(failed("keys"))
    ),
    has: (key) => Effect.map(count("has", { key: prefix + key }, key), (found) => found > 0),
    isEmpty: Effect.map(count("isEmpty", prefix), (found) => found === 0),
    modify: (key, f) => modify("modify", key, StoredValue.toText, f),
    modifyUint8Array: (key, f) => modify("modifyUint8Array", key, StoredValue.toBytes, f)
  })
}

/**
 * Provides Effect's `KeyValueStore`. Its values are on every server of the cluster.
 *
 * **Details**
 *
 * Reads are linearizable. `modify` is atomic: if another client changes the value at the same time,
 * the function runs again on the new value, so it should have no effects of its own. `clear`
 * removes all entries in one step.
 *
 * With the default prefix, the entry `greeting` is the key `_titan/values/default/greeting` of the
 * store. Text is stored as it is, so `titan get` shows it.
 *
 * `modify` costs a read and a write for each attempt, and tries up to 100 times.
 *
 * **Example** (Counting starts of all programs)
 *
 * ```ts
 * import { Effect, Layer } from "effect"
 * import { KeyValueStore } from "effect/persistence"
 * import { KeyValueClient, Persistence, RaftClientHttp } from "titan-raft"
 *
 * const countStart = Effect.gen(function*() {
 *   const store = yield* KeyValueStore.KeyValueStore
 *   return (yield* store.modify("starts", (count) => String(Number(count) + 1))) ?? (yield* store.set("starts", "1"))
 * })
 *
 * const Live = Persistence.layerKeyValueStore({ prefix: "my-app" }).pipe(
 *   Layer.provide(KeyValueClient.KeyValueClient.layer),
 *   Layer.provide(RaftClientHttp.layer({ endpoints: ["http://127.0.0.1:7101"] }))
 * )
 *
 * const program = Effect.provide(countStart, Live)
 * ```
 *
 * @category layers
 * @since 0.2.0
 */
export const layerKeyValueStore = (
  options: KeyValueStoreOptions = {}
): Layer.Layer<EffectStore.KeyValueStore, never, KeyValueClient> =>
  layerPer(KeyValueClient, () =>
    Layer.effect(
      EffectStore.KeyValueStore,
      KnownOptions.refused(options, { prefix: true }, "the key-value store")
        ?? Effect.map(KeyValueClient, (store) => make(store, prefixOf("values", options.prefix ?? "default")))
    ))
