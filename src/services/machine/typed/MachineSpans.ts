/** Makes a span for each command and query of a typed machine, by the conventions for RPCs. */
import type * as Effect from "effect/Effect"
import * as Spans from "../../observation/Spans.ts"

type Request = (value: never, options?: never) => Effect.Effect<unknown, unknown>

const spanOf = (method: string, value: unknown) => {
  const { _tag } = Object(value)
  const tag = typeof _tag === "string" ? { "titan.tag": _tag } : {}
  const attributes = { "rpc.system.name": "titan", "rpc.method": method, ...tag }
  return { name: method, kind: "client", attributes } as const
}

export const traced = <A extends Readonly<Record<"propose" | "read" | "readStale", Request>>>(
  access: A,
  machine = "machine"
): A => {
  const method = (name: "propose" | "read" | "readStale"): Request => (value, options) =>
    Spans.within(access[name](value, options), () => spanOf(`${machine}/${name}`, value))
  return { ...access, propose: method("propose"), read: method("read"), readStale: method("readStale") }
}
