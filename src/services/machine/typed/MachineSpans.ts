/**
 * Makes a tracing span for each command and query of a typed client, following OpenTelemetry's
 * conventions for RPCs.
 */
import * as Effect from "effect/Effect"
import { propertiesOf } from "../../../support/Properties.ts"
import * as Spans from "../../observation/Spans.ts"

type Request<T, A, E> = (value: T, options?: object) => Effect.Effect<A, E>

/**
 * Builds a method of a typed client, such as `propose`, from the function `begin` that starts the
 * request. `begin` is called each time that the method's effect runs.
 */
export type Method = <T, A, E>(name: string, begin: Request<T, A, E>) => Request<T, A, E>

const spanOf = (method: string, value: unknown) => {
  const { _tag } = propertiesOf(value)
  const tag = typeof _tag === "string" ? { "titan.tag": _tag } : {}
  const attributes = { "rpc.system.name": "titan", "rpc.method": method, ...tag }
  return { name: method, kind: "client", attributes } as const
}

export const untraced: Method = (_, begin) => (value, options) => Effect.suspend(() => begin(value, options))

export const traced = (machine = "machine"): Method => (name, begin) => (value, options) =>
  Effect.withFiber((fiber) =>
    Spans.tracerOf(fiber) === undefined
      ? begin(value, options)
      : Spans.within(untraced(name, begin)(value, options), () => spanOf(`${machine}/${name}`, value))
  )
