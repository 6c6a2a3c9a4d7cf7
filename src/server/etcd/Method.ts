/**
 * The methods of the etcd v3 protocol. Each is called over gRPC, and as JSON over HTTP. `Form` is
 * the encoding of its messages.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { Role } from "../../services/RaftNode.ts"
import type { Call, Need } from "./Call.ts"
import { codes, EtcdError, permissionDenied } from "./Errors.ts"
import type { Given, Message } from "./Protobuf.ts"
import * as Protobuf from "./Protobuf.ts"

export interface Form<Raw> {
  readonly decode: <T>(of: Message<T>, raw: Raw) => T
  readonly encode: <T>(of: Message<T>, value: Given<T>) => Raw
  /** Encodes a message whose list `property` may be long. */
  readonly encodeLong: <T>(of: Message<T>, value: Given<T>, property: keyof T & string) => Effect.Effect<Raw>
}

export const binary: Form<Uint8Array> = {
  decode: Protobuf.decode,
  encode: Protobuf.encode,
  encodeLong: Protobuf.encodeLong
}
export const json: Form<Protobuf.JsonValue> = {
  decode: Protobuf.decodeJson,
  encode: Protobuf.encodeJson,
  encodeLong: Protobuf.encodeJsonLong
}

/**
 * Requires the role for at least a part of the data. This also admits a limited token, which has
 * rights to only some keys. `GuardedNode` then checks each request against the token's rights.
 */
export const somewhere = (role: Role, refusal = permissionDenied): Need => ({ role, scope: "some", refusal })

interface Described<I, O> {
  /** The path of the method in gRPC. */
  readonly path: string
  /** The paths for requests in JSON. */
  readonly routes: ReadonlyArray<string>
  readonly request: Message<I>
  readonly response: Message<O>
  /** The name of a list in the response that may be long, and is therefore encoded in parts. */
  readonly long?: keyof O & string
  /** `undefined` if everybody may call the method. */
  readonly needs: Need | undefined
}

interface Common extends Pick<Described<unknown, unknown>, "path" | "routes" | "needs"> {}

export interface Unary extends Common {
  readonly kind: "unary"
  readonly answer: <Raw>(form: Form<Raw>, request: Raw, call: Call) => Effect.Effect<Raw, EtcdError>
}

/** A method that answers with a series of responses. */
export interface Streaming extends Common {
  /** `bidi` methods also take a series of requests. */
  readonly kind: "serverStream" | "bidi"
  readonly open: <Raw>(
    form: Form<Raw>,
    requests: Stream.Stream<Raw, EtcdError>,
    call: Call
  ) => Stream.Stream<Raw, EtcdError>
}

export type Method = Unary | Streaming

const decodeWith = <Raw, T>({ decode }: Form<Raw>, of: Message<T>, raw: Raw): Effect.Effect<T, EtcdError> =>
  Effect.try({
    try: () => decode(of, raw),
    catch: (cause) =>
      new EtcdError({
        code: codes.invalidArgument,
        message: `${of.name}: ${cause instanceof Error ? cause.message : String(cause)}`
      })
  })

export const unary = <I, O>(
  { long, needs, path, request, response, routes }: Described<I, O>,
  run: (request: I, call: Call) => Effect.Effect<Given<O>, EtcdError>
): Unary => ({
  kind: "unary",
  path,
  routes,
  needs,
  answer: (form, raw, call) =>
    decodeWith(form, request, raw).pipe(
      Effect.flatMap((decoded) => run(decoded, call)),
      long === undefined
        ? Effect.map((answer) => form.encode(response, answer))
        : Effect.flatMap((answer) => form.encodeLong(response, answer, long))
    )
})

export const streaming = <I, O>(
  { kind, long, needs, path, request, response, routes }: Described<I, O> & Pick<Streaming, "kind">,
  run: (requests: Stream.Stream<I, EtcdError>, call: Call) => Stream.Stream<Given<O>, EtcdError>
): Streaming => ({
  kind,
  path,
  routes,
  needs,
  open: (form, requests, call) => {
    const answers = run(Stream.mapEffect(requests, (raw) => decodeWith(form, request, raw)), call).pipe(
      long === undefined
        ? Stream.map((answer) => form.encode(response, answer))
        : Stream.mapEffect((answer) => form.encodeLong(response, answer, long))
    )
    return call.lostLeader === undefined ? answers : Stream.interruptWhen(answers, call.lostLeader)
  }
})
