/** Calls of etcd's methods through the JSON gateway. */
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"

/** An error response. */
export class Refused extends Data.TaggedError("Refused")<{
  readonly status: number
  readonly code: number
  readonly message: string
}> {}

export interface Item {
  readonly key: string
  readonly value?: string
  readonly lease?: string
  readonly create_revision: string
}

/** The fields of all responses that these tests read. */
export interface Answer {
  readonly header: { readonly revision: string }
  readonly ID: string
  readonly grantedTTL: string
  readonly keys: ReadonlyArray<string>
  readonly leases?: ReadonlyArray<unknown>
  readonly key: string
  readonly kvs?: ReadonlyArray<Item>
  readonly kv: Item
  readonly leader: { readonly name: string; readonly key: string; readonly rev: string; readonly lease: string }
}

/** Returns bytes as JSON has them. */
export const text = (of: string): string => Buffer.from(of).toString("base64")

export const callsOf = ({ url }: { readonly url: string }) => {
  const call = (path: string, request: object): Effect.Effect<Answer, Refused> =>
    Effect.promise(async (signal) => {
      const response = await fetch(`${url}/v3/${path}`, { method: "POST", body: JSON.stringify(request), signal })
      const answer = await response.json() as Answer & Pick<Refused, "code" | "message">
      return { status: response.status, answer }
    }).pipe(
      Effect.flatMap(({ answer, status }) =>
        status === 200
          ? Effect.succeed(answer)
          : Effect.fail(new Refused({ status, code: answer.code, message: answer.message }))
      )
    )
  const keys = (prefix: string) =>
    Effect.map(
      call("kv/range", { key: text(prefix), range_end: text(`${prefix.slice(0, -1)}0`), sort_target: "CREATE" }),
      ({ header, kvs = [] }) => ({ header, kvs })
    )
  /** Waits until there are `count` keys that begin with `prefix`, which ends in "/". */
  const waiting = (prefix: string, count: number) =>
    Effect.repeat(keys(prefix), { until: ({ kvs }) => kvs.length === count, schedule: Schedule.spaced(5) })
  return { call, keys, waiting }
}
