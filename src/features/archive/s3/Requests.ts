/** Signs requests to a bucket, and retries those that fail for a transient reason. */
import { AwsV4Signer } from "aws4fetch"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import type { IncomingHttpHeaders } from "node:http"
import * as Backoff from "../../../services/time/Backoff.ts"
import * as Bucket from "./Bucket.ts"
import * as Exchange from "./Exchange.ts"
import * as Failure from "./Failure.ts"
import * as Md5 from "./Md5.ts"
import type { Keys } from "./Renewal.ts"
import * as Xml from "./Xml.ts"

export interface Request {
  readonly method: "GET" | "HEAD" | "PUT" | "POST" | "DELETE"
  /** The name of the object. If it is absent, the request is for the bucket itself. */
  readonly name?: string
  readonly query?: Bucket.Query
  readonly headers?: Readonly<Record<string, string>>
  readonly body?: Uint8Array<ArrayBuffer>
  /** Retries for minutes instead of seconds, because a failure would waste a large transfer. */
  readonly isPatient?: boolean
}

/** Extracts the result from an answer. Returns `undefined` if the answer doesn't contain it. */
export type Read<A> = (xml: Xml.Element | undefined, headers: IncomingHttpHeaders) => A | undefined

export interface Requests {
  /** Makes one attempt, and fails unless its status is 2xx. */
  readonly open: (request: Request) => Effect.Effect<Exchange.Answer, Failure.Failure, Scope.Scope>
  /** Sends a request, with retries, and reads the whole answer into memory. */
  readonly call: <A>(request: Request, read: Read<A>) => Effect.Effect<A, Failure.Failure>
  /** Waits before the next attempt, or fails after the last one. */
  readonly backOff: (
    failure: Failure.Failure,
    attempts: number,
    isPatient?: boolean
  ) => Effect.Effect<void, Failure.Failure>
}

export interface Options {
  /**
   * If set, requests are retried for minutes during an outage of S3, and call this function to
   * report the wait. CLI commands set it, because a failure would end the command and lose its
   * work. Servers don't: they report the failure and try again later.
   */
  readonly onOutage?: (problem: string) => Effect.Effect<void>
}

export const attemptsMax = 5

/**
 * The most attempts for a request that is retried for minutes (`isPatient`). The pauses between
 * them add up to between two and five minutes.
 */
const patientAttemptsMax = 24

const pauses: Backoff.Growth = { firstMs: 250, longestMs: 15_000 }

/**
 * The largest answer that is read into memory. A page of a list has at most 1000 keys of 1 KiB, and
 * XML escapes can make a key six times as long.
 */
const answerBytesMax = 8 << 20

/** Waits before a retry. The pause has jitter, so that servers don't all retry at once. */
const pause = (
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

/** Returns the headers of a request, with its signature. */
const sign = async (
  { body = new Uint8Array(), headers, method }: Request,
  url: URL,
  signer: Bucket.Credentials & { readonly region: string; readonly cache: Map<string, ArrayBuffer> }
): Promise<Record<string, string>> => {
  // The signature covers the body's hash, so S3 refuses a damaged body. `crypto.subtle` computes
  // the hash on another thread, which keeps the event loop free.
  const hash = Buffer.from(await crypto.subtle.digest("SHA-256", body)).toString("hex")
  const md5 = method === "PUT" ? await Md5.headerOf(body) : {}
  const signed = await new AwsV4Signer({
    ...signer,
    method,
    url: url.href,
    headers: { ...headers, ...md5, "x-amz-content-sha256": hash },
    service: "s3"
  }).sign()
  const length = method === "PUT" || method === "POST" ? { "content-length": String(body.length) } : {}
  return { ...Object.fromEntries(signed.headers), ...length }
}

export const make = (bucket: Bucket.Bucket, keys: Keys, { onOutage }: Options = {}): Requests => {
  // The signer's cache of derived signing keys. It gains one entry for each day and secret.
  const cache = new Map<string, ArrayBuffer>()
  let address = bucket.url
  let hasSucceeded = false

  const send = Effect.fnUntraced(function*(request: Request) {
    const credentials = yield* keys.current
    const url = Bucket.urlOf({ ...bucket, url: address }, request.name, request.query)
    if (cache.size > 1) cache.clear()
    const headers = yield* Effect.promise(() => sign(request, url, { ...credentials, region: bucket.region, cache }))
    const answer = yield* Exchange.send(request.method, url, headers, request.body ?? new Uint8Array())
    const failureOf = (xml: Xml.Element | undefined): Failure.Failure =>
      Failure.ofAnswer(bucket, credentials, answer, xml)
    if (answer.status >= 200 && answer.status < 300) return { ...answer, failureOf }
    const failure = failureOf(Xml.parse(yield* textOf(answer)))
    if (Failure.refusesKeys(failure)) keys.forget?.(credentials)
    return yield* Effect.fail(failure)
  })

  /**
   * Sends a request, and repeats it once if the server requires the bucket in the host name, or
   * rejects credentials that can be renewed.
   */
  const open: typeof send = (request) =>
    Effect.catch(send(request), (failure) => {
      if (Failure.needsVirtualHost(failure) && bucket.virtualUrl !== undefined) {
        address = bucket.virtualUrl
        return send(request)
      }
      return Failure.refusesKeys(failure) && keys.forget !== undefined ? send(request) : Effect.fail(failure)
    })

  const attempt = Effect.fnUntraced(function*<A>(request: Request, read: Read<A>) {
    const answer = yield* open(request)
    const xml = Xml.parse(yield* textOf(answer))
    // Look for an error in the body even after the status 200. When S3 completes a multipart
    // upload, it sends that status before it knows the outcome.
    if (xml?.name === "Error") return yield* Effect.fail(answer.failureOf(xml))
    const value = read(xml, answer.headers) ?? (yield* Effect.fail(Failure.notS3("the answer is incomplete")))
    hasSucceeded = true
    return value
  }, Effect.scoped)

  const backOff: Requests["backOff"] = (failure, attempts, isPatient) => {
    // Wait out an outage only if the endpoint has answered before. One that never has is probably
    // wrong, and the operator must hear that soon.
    const isOutage = failure.isTransient && (hasSucceeded || failure.code !== undefined)
    if (onOutage === undefined || !isOutage) return pause(failure, attempts, isPatient)
    const report = attempts === attemptsMax ? onOutage(failure.problem) : Effect.void
    return Effect.andThen(report, pause(failure, attempts, true))
  }

  const call = <A>(request: Request, read: Read<A>, attempts = 1): Effect.Effect<A, Failure.Failure> =>
    Effect.catch(
      attempt(request, read),
      (failure) =>
        Effect.flatMap(backOff(failure, attempts, request.isPatient), () => call(request, read, attempts + 1))
    )

  return { open, call, backOff }
}
