/** Signs requests to a bucket, and retries those that fail for a transient reason. */
import { AwsV4Signer } from "aws4fetch"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import * as Redacted from "effect/Redacted"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import type { IncomingHttpHeaders } from "node:http"
import * as Backoff from "../../../services/time/Backoff.ts"
import * as Bucket from "./Bucket.ts"
import * as Exchange from "./Exchange.ts"
import * as Failure from "./Failure.ts"
import * as Md5 from "./Md5.ts"
import * as Xml from "./Xml.ts"

export interface Request {
  readonly method: "GET" | "HEAD" | "PUT" | "POST" | "DELETE"
  /** The object. Without it, the request is for the bucket. */
  readonly name?: string
  readonly query?: Bucket.Query
  readonly headers?: Readonly<Record<string, string>>
  readonly body?: Uint8Array<ArrayBuffer>
  /** Retries for minutes instead of seconds, because a failure would waste a large transfer. */
  readonly isPatient?: boolean
}

/** Returns the value that an answer must have, or `undefined` if it lacks it. */
export type Read<A> = (xml: string, headers: IncomingHttpHeaders) => A | undefined

export interface Requests {
  /** Makes one attempt, and fails unless its status is 2xx. */
  readonly open: (request: Request) => Effect.Effect<Exchange.Answer, Failure.Failure, Scope.Scope>
  /** Sends a request with a short answer, with retries. */
  readonly call: <A>(request: Request, read: Read<A>) => Effect.Effect<A, Failure.Failure>
}

export const attemptsMax = 5

/** The pauses between these attempts add up to between two and five minutes. */
const patientAttemptsMax = 24

const pauses: Backoff.Growth = { firstMs: 250, longestMs: 15_000 }

/** A page of a list has at most 1000 keys of 1 KiB, which escapes can make six times as long. */
const answerBytesMax = 8 << 20

/** Waits before the next attempt, or fails if there is none. Jitter keeps servers out of step. */
export const backOff = (
  failure: Failure.Failure,
  attempts: number,
  isPatient = false
): Effect.Effect<void, Failure.Failure> => {
  if (!failure.isTransient || attempts >= (isPatient ? patientAttemptsMax : attemptsMax)) return Effect.fail(failure)
  const pauseMs = Backoff.pauseMs(pauses, attempts - 1)
  return Effect.flatMap(Random.next, (share) => Effect.sleep(pauseMs * (1 + share) / 2))
}

const textOf = ({ body }: Exchange.Answer): Effect.Effect<string, Failure.Failure> =>
  Effect.suspend(() => {
    const pieces: Array<Uint8Array> = []
    let sizeBytes = 0
    const read = Stream.runForEach(body, (piece) => {
      pieces.push(piece)
      sizeBytes += piece.length
      return sizeBytes > answerBytesMax ? Effect.fail(Failure.notS3("the answer is too long")) : Effect.void
    })
    return Effect.map(read, () => Buffer.concat(pieces).toString())
  })

export const make = (bucket: Bucket.Bucket): Requests => {
  // The signer adds a key for each day.
  const cache = new Map<string, ArrayBuffer>()

  const open = Effect.fnUntraced(function*({ body = new Uint8Array(), headers, method, name, query }: Request) {
    const url = Bucket.urlOf(bucket, name, query)
    if (cache.size > 1) cache.clear()
    const signed = yield* Effect.promise(async () => {
      // The signature covers the hash, so S3 refuses a damaged body. Another thread computes it.
      const hash = Buffer.from(await crypto.subtle.digest("SHA-256", body)).toString("hex")
      const md5 = method === "PUT" ? await Md5.headerOf(body) : {}
      return new AwsV4Signer({
        ...Redacted.value(bucket.credentials),
        method,
        url: url.href,
        headers: { ...headers, ...md5, "x-amz-content-sha256": hash },
        service: "s3",
        region: bucket.region,
        cache
      }).sign()
    })
    const length = method === "PUT" || method === "POST" ? { "content-length": String(body.length) } : {}
    const answer = yield* Exchange.send(method, url, { ...Object.fromEntries(signed.headers), ...length }, body)
    if (answer.status >= 200 && answer.status < 300) return answer
    return yield* Effect.fail(Failure.ofAnswer(bucket, answer.status, answer.headers, yield* textOf(answer)))
  })

  const attempt = Effect.fnUntraced(function*<A>(request: Request, read: Read<A>) {
    const answer = yield* open(request)
    const xml = yield* textOf(answer)
    // S3 sends the status before it completes an upload, so an error can follow a 200.
    const [error] = Xml.all(xml, "Error")
    if (error !== undefined) return yield* Effect.fail(Failure.ofAnswer(bucket, answer.status, answer.headers, error))
    return read(xml, answer.headers) ?? (yield* Effect.fail(Failure.notS3("the answer is incomplete")))
  }, Effect.scoped)

  const call = <A>(request: Request, read: Read<A>, attempts = 1): Effect.Effect<A, Failure.Failure> =>
    Effect.catch(
      attempt(request, read),
      (failure) =>
        Effect.flatMap(backOff(failure, attempts, request.isPatient), () => call(request, read, attempts + 1))
    )

  return { open, call }
}
