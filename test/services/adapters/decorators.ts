/** Decorators of services, as programs write them. */
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as References from "effect/References"
import * as Stream from "effect/Stream"
import type { Storage } from "../../../src/services/Storage.ts"

const traced = (value: unknown, name: string): unknown =>
  Effect.isEffect(value) ? Effect.withSpan(value as Effect.Effect<unknown>, name) : value

/** Replaces members with ones that do the same, and puts spans around their effects. */
export const observed = <S extends object>(service: S, names: ReadonlyArray<string> = Object.keys(service)): S => ({
  ...service,
  ...Object.fromEntries(names.map((name) => {
    const member: unknown = Reflect.get(service, name)
    if (typeof member === "function") return [name, (...given: Array<unknown>) => traced(member(...given), name)]
    return [name, name === "pages" || name.endsWith("Notes") ? observed(Object(member)) : traced(member, name)]
  }))
})

export const flipped = (bytes: Uint8Array): Uint8Array => new Uint8Array(bytes).map((byte) => byte ^ 0x5a)

/** Changes snapshots on the disk. */
export const encrypted = (storage: Storage["Service"]): Storage["Service"] => ({
  ...storage,
  saveSnapshot: (of, content) => storage.saveSnapshot(of, Stream.map(content, flipped)),
  prepareSnapshot: (of, content) =>
    storage.prepareSnapshot?.(of, Stream.map(content, flipped)) ?? Effect.die("missing"),
  openSnapshot: Effect.map(storage.openSnapshot, (one) => one && { ...one, content: Stream.map(one.content, flipped) })
})

export const writing =
  (change: (bytes: Uint8Array) => Uint8Array) => (storage: Storage["Service"]): Storage["Service"] => ({
    ...storage,
    receiveSnapshot: (snapshot) =>
      Effect.map(storage.receiveSnapshot(snapshot), (one) => ({ ...one, write: (bytes) => one.write(change(bytes)) }))
  })

export const warningInto = (lines: Array<string>) => <A, E, R>(effect: Effect.Effect<A, E, R>) =>
  effect.pipe(
    Effect.provide(Logger.layer([Logger.make(({ message }) => void lines.push(String(message)))])),
    Effect.provideService(References.MinimumLogLevel, "Warn")
  )
