import { assert, describe, it, onTestFinished, vi } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import Crypto from "node:crypto"
import Dns from "node:dns"
import { Archive } from "../../../../src/features/archive/Archive.ts"
import * as ArchiveLocation from "../../../../src/features/archive/places/ArchiveLocation.ts"
import { silenceMsMax } from "../../../../src/features/archive/s3/Exchange.ts"
import { partBytesFor } from "../../../../src/features/archive/s3/Upload.ts"
import { archiveContract, large, namesIn, put, textOf } from "../../../contracts/archive.ts"
import { warnings } from "../../../layers/warnings.ts"
import { etagOf, type Fault, mockS3, refusal } from "../mockS3.ts"

const prefix = "Zoë's (a+b) & <c> 100%20#/日本"

const prepare = Effect.gen(function*() {
  const s3 = yield* mockS3
  const archive = yield* Effect.provide(
    Effect.service(Archive),
    ArchiveLocation.layer(`s3://bucket/${prefix}/`, s3.env)
  )
  return { ...s3, archive }
})

interface Time {
  readonly pausesMs: ReadonlyArray<number>
  /** Ends the time limits of the given length that are running. */
  readonly expire: (limitMs: number) => void
}

/** Pauses between attempts take no time, and time limits end only when the test says so. */
const test = (title: string, body: (s3: Effect.Success<typeof prepare>, time: Time) => Effect.Effect<void, unknown>) =>
  it.effect(title, () =>
    Effect.gen(function*() {
      const pausesMs: Array<number> = []
      const limits = new Map<() => void, number>()
      const sleep = (duration: Duration.Duration) =>
        Effect.callback<void>((resume) => {
          const ms = Duration.toMillis(duration)
          const end = () => resume(Effect.void)
          if (ms !== 2000 && ms !== silenceMsMax) {
            pausesMs.push(ms)
            end()
          } else limits.set(end, ms)
          return Effect.sync(() => void limits.delete(end))
        })
      const expire = (limitMs: number) => Array.from(limits).forEach(([end, ms]) => ms === limitMs && end())
      const clock = { ...yield* Clock.Clock, sleep }
      yield* Effect.provideService(body(yield* prepare, { pausesMs, expire }), Clock.Clock, clock)
    }))

const reset: Fault = (response) => response.destroy()

/** Sends four more bytes of the object, and then stalls. */
const some = (content: string): Fault => (response, request) => {
  const from = Number(/\d+/.exec(request.headers.range ?? "0"))
  const range = from === 0 ? {} : { "content-range": `bytes ${from}-${content.length - 1}/${content.length}` }
  const headers = { "etag": etagOf(Buffer.from(content)), "content-length": content.length - from, ...range }
  response.writeHead(from === 0 ? 200 : 206, headers).write(content.slice(from, from + 4))
}

const atCompletion = (fault: Fault): Fault => (response, request) =>
  request.method === "POST" && request.query.has("uploadId") && fault(response, request)

/** Returns `count` times the same fault. */
const times = (count: number, fault: Fault): ReadonlyArray<Fault> => Array.from({ length: count }, () => fault)

const slowDown = refusal(503, "SlowDown")

describe("an archive in S3", () => archiveContract(Effect.map(prepare, ({ archive }) => archive)))

describe("a request to S3", () => {
  test(
    "has the prefix, the region and the token, and not the secret",
    Effect.fnUntraced(function*(s3) {
      yield* put(s3.archive, "a/1", "x")
      const [{ headers, key } = assert.fail()] = s3.received
      assert.deepStrictEqual([key, headers["x-amz-security-token"]], [`${prefix}/a/1`, "the-token"])
      assert.match(headers.authorization ?? "", /Credential=the-key\/\d{8}\/eu-west-1\/s3\/.*x-amz-content-sha256/)
      assert.notInclude(JSON.stringify(headers), "the-secret")
    })
  )

  test(
    "has the MD5 of an object or a part, which Object Lock requires",
    Effect.fnUntraced(function*(s3) {
      for (const content of ["", "x", large]) yield* put(s3.archive, "a/1", content)
      const puts = s3.received.filter(({ method }) => method === "PUT")
      assert.isAbove(puts.length, 3)
      for (const { body, headers } of puts) {
        assert.strictEqual(headers["content-md5"], Crypto.hash("md5", body, "base64"))
      }
    })
  )

  test(
    "has no MD5 where Node refuses to compute it",
    Effect.fnUntraced(function*(s3) {
      const { createHash } = Crypto
      const spy = vi.spyOn(Crypto, "createHash")
        .mockImplementation((name) => name === "md5" ? assert.fail("disabled for FIPS") : createHash(name))
      onTestFinished(() => spy.mockRestore())
      yield* put(s3.archive, "a/1", "x")
      assert.deepStrictEqual(s3.received.map(({ headers }) => headers["content-md5"]), [undefined])
      assert.deepInclude(spy.mock.calls, ["md5"])
    })
  )

  test(
    "is retried after growing pauses, and five times at most",
    Effect.fnUntraced(function*(s3, { pausesMs }) {
      const faults = [reset, refusal(503, "SlowDown"), refusal(429, ""), refusal(400, "RequestTimeout")]
      s3.faults.push(...faults)
      yield* put(s3.archive, "a/1", "x")
      assert.deepStrictEqual(pausesMs.map((ms) => Math.floor(Math.log2(ms / 125))), [0, 1, 2, 3])
      s3.faults.push(...faults, refusal(500, "InternalError"))
      assert.include((yield* Effect.flip(s3.archive.remove("a/1"))).message, "S3 answered 500 (InternalError)")
      assert.strictEqual(yield* textOf(s3.archive, "a/1"), "x")
    })
  )

  test(
    "ends if the server is silent or away",
    Effect.fnUntraced(function*(s3, { expire }) {
      s3.faults.push(...Array.from({ length: 5 }, () => () => expire(silenceMsMax)))
      assert.include((yield* Effect.flip(s3.archive.folders)).message, "has not answered for 20 s")
      s3.server.close().closeAllConnections()
      assert.match((yield* Effect.flip(textOf(s3.archive, "a/1"))).message, /127\.0\.0\.1:\d+ failed \(ECONNREFUSED\)/)
    })
  )

  test(
    "is not retried after a refusal, and its error says what to do",
    Effect.fnUntraced(function*(s3) {
      const cases = [
        [refusal(301, "PermanentRedirect", "", { "x-amz-bucket-region": "us-west-2" }), "Set AWS_REGION to us-west-2"],
        [refusal(400, "AuthorizationHeaderMalformed", "<Region>eu-north-1</Region>"), "Set AWS_REGION to eu-north-1"],
        [refusal(302, "", "", { location: `${s3.env.AWS_ENDPOINT_URL}/other` }), "redirects are not followed"],
        [refusal(403, "RequestTimeTooSkewed"), "Set the clock"],
        [refusal(404, "NoSuchBucket"), "Create the bucket"],
        [refusal(404, ""), "Check the endpoint"],
        [refusal(403, "AccessDenied", "<Region>other</Region>"), "s3:GetObject"],
        [refusal(400, "ExpiredToken"), "Renew AWS_SESSION_TOKEN"],
        [
          refusal(403, "Odd", "<Message>the-key\nthe-secret the-token.</Message>"),
          "(Odd: <redacted> <redacted> <redacted>)"
        ]
      ] as const
      for (const [fault, advice] of cases) {
        s3.faults.push(fault)
        const { message, reason } = yield* Effect.flip(textOf(s3.archive, "a/1"))
        assert.strictEqual(reason, "Failed")
        assert.include(message, advice)
      }
      assert.lengthOf(s3.received, cases.length)
    })
  )

  test(
    "fails if another kind of server answers 200",
    Effect.fnUntraced(function*(s3) {
      for (const request of [s3.archive.folders, put(s3.archive, "a/1", "x")]) {
        s3.faults.push(...Array.from({ length: 5 }, (): Fault => (response) => response.end("<html></html>")))
        assert.include((yield* Effect.flip(request)).message, "Check that the endpoint is an S3 server")
      }
    })
  )
})

describe("a command that reads from S3", () => {
  const open = (env: ArchiveLocation.Environment, said: Array<string> = []) => {
    const onOutage = (problem: string) => Effect.sync(() => void said.push(problem))
    return Effect.provide(Effect.service(Archive), ArchiveLocation.layer("s3://bucket", env, { onOutage }))
  }

  test(
    "waits minutes for an outage, but not for an endpoint that has never answered",
    Effect.fnUntraced(function*(s3, { pausesMs }) {
      const said: Array<string> = []
      const archive = yield* open(s3.env, said)
      s3.objects.set("a/1", Buffer.from("x"))
      s3.faults.push(...times(5, reset))
      assert.include((yield* Effect.flip(archive.folders)).message, "ECONNRESET")
      s3.faults.push(...times(23, slowDown))
      assert.deepStrictEqual(yield* archive.folders, ["a"])
      assert.isAbove(pausesMs.reduce((sum, ms) => sum + ms), 120_000)
      s3.faults.push(...times(12, slowDown), ...times(11, reset))
      assert.strictEqual(yield* textOf(archive, "a/1"), "x")
      assert.lengthOf(said, 2)
      s3.faults.push(...times(24, slowDown))
      assert.include((yield* Effect.flip(archive.folders)).message, "503")
    })
  )

  test(
    "moves the bucket into the host's name if the server asks for that",
    Effect.fnUntraced(function*(s3) {
      const { lookup } = Dns
      const spy = vi.spyOn(Dns, "lookup")
        .mockImplementation((_, ...rest) => Reflect.apply(lookup, Dns, ["127.0.0.1", ...rest]))
      onTestFinished(() => spy.mockRestore())
      const urls: Array<string> = []
      s3.server.on("request", ({ headers, url }) => urls.push(`${headers.host?.split(":")[0]}${url}`))
      const endpoint = s3.env.AWS_ENDPOINT_URL.replace("127.0.0.1", "localhost")
      const archive = yield* open({ ...s3.env, AWS_ENDPOINT_URL: endpoint })
      s3.faults.push(refusal(403, "SecondLevelDomainForbidden"))
      for (const name of ["a/1", "a/2"]) yield* put(archive, name, "x")
      assert.deepStrictEqual(urls, ["localhost/bucket/a/1", "bucket.localhost/a/1", "bucket.localhost/a/2"])
    })
  )
})

describe("a list of S3", () => {
  const page = (xml: string): Fault => (response) => response.end(`<ListBucketResult>${xml}</ListBucketResult>`)

  test(
    "begins at `after`, and leaves out foreign keys",
    Effect.fnUntraced(function*(s3) {
      for (const name of ["", "1", "2", "3", "3 copy", "4"]) s3.objects.set(`${prefix}/a/${name}`, Buffer.alloc(0))
      assert.deepStrictEqual(yield* namesIn(s3.archive, "a", "a/2"), ["a/3", "a/4"])
      assert.deepStrictEqual(s3.received.map(({ query }) => query.get("start-after")), [`${prefix}/a/2`, null])
    })
  )

  test(
    "goes on after an empty page, and never ends early",
    Effect.fnUntraced(function*(s3) {
      yield* put(s3.archive, "a/1", "x")
      const truncated = "<IsTruncated>true</IsTruncated>"
      const empty = page(`${truncated}<NextContinuationToken>+/=&amp;</NextContinuationToken>`)
      s3.faults.push(page(truncated), (response) => response.end("<ListBucketResult>"), empty)
      assert.deepStrictEqual(yield* namesIn(s3.archive, "a"), ["a/1"])
      s3.faults.push(...Array.from({ length: 6 }, () => empty))
      assert.include((yield* Effect.flip(namesIn(s3.archive, "a"))).message, "the answer is incomplete")
    })
  )
})

describe("an upload in parts", () => {
  it("has at most 10,000 parts of at least 5 MiB", () => {
    for (const size of [9e6, 8e10, 1e12 + 1]) {
      assert.isAtLeast(partBytesFor(size), 5 << 20)
      assert.isAtMost(size / partBytesFor(size), 10_000)
    }
  })

  test(
    "repeats a failed part, and a completion that fails after its 200",
    Effect.fnUntraced(function*(s3) {
      s3.faults.push(
        (response, request) => request.query.get("partNumber") === "2" && reset(response, request),
        atCompletion(refusal(200, "InternalError")),
        atCompletion((response) => response.end("  "))
      )
      yield* put(s3.archive, "a/1", large)
      assert.deepStrictEqual([s3.faults.length, s3.objects.get(`${prefix}/a/1`)?.equals(large)], [0, true])
    })
  )

  test(
    "retries a part and its completion for minutes, and then gives up",
    Effect.fnUntraced(function*(s3, { pausesMs }) {
      const atPart: Fault = (response, request) =>
        request.query.get("partNumber") === "2" && slowDown(response, request)
      s3.faults.push(...times(24, atPart))
      assert.include((yield* Effect.flip(put(s3.archive, "a/1", large))).message, "SlowDown")
      assert.closeTo(pausesMs.reduce((sum, ms) => sum + ms), 210_000, 90_000)
      s3.faults.push(...times(23, atPart), ...times(23, atCompletion(slowDown)))
      yield* put(s3.archive, "a/1", large)
      assert.deepStrictEqual([s3.faults.length, s3.objects.get(`${prefix}/a/1`)?.equals(large)], [0, true])
    })
  )

  test(
    "succeeds after a lost answer to its completion, if the object has the right size",
    Effect.fnUntraced(function*(s3) {
      const lose = (stored: Buffer | undefined) => {
        s3.faults.push(atCompletion((response) => {
          s3.uploads.clear()
          if (stored !== undefined) s3.objects.set(`${prefix}/a/1`, stored)
          response.destroy()
        }))
        return put(s3.archive, "a/1", large)
      }
      for (const stored of [undefined, large.subarray(1)]) {
        assert.match((yield* Effect.flip(lose(stored))).message, /NoSuchUpload.*lifecycle rule/)
      }
      yield* lose(large)
    })
  )

  test(
    "is aborted if its completion is refused",
    Effect.fnUntraced(function*(s3) {
      s3.faults.push(atCompletion(refusal(200, "InvalidPart")))
      assert.include((yield* Effect.flip(put(s3.archive, "a/1", large))).message, "InvalidPart")
      assert.deepStrictEqual([s3.objects.size, s3.uploads.size], [0, 0])
    })
  )

  test(
    "reads little ahead, and lets its server stop while S3 hangs",
    Effect.fnUntraced(function*(s3, { expire }) {
      const { lines, logged } = warnings()
      const hangs = Latch.makeUnsafe()
      s3.faults.push(
        (_, { method }) => method === "PUT",
        (_, { method }) => method === "PUT" && hangs.openUnsafe(),
        (_, { method }) => method === "DELETE" && expire(2000)
      )
      let read = 0
      const bytes = Stream.fromEffectRepeat(Effect.as(Effect.sync(() => read++), large))
      const putting = yield* Effect.forkChild(logged(s3.archive.put("a/1", 100 * large.length, bytes)))
      yield* hangs.await
      yield* Fiber.interrupt(putting)
      assert.isAtMost(read, 4)
      assert.include(lines.join(), "lifecycle rule")
    })
  )
})

describe("a download from S3", () => {
  const content = "abcdefghijklmnopqrstuvwxyz0123456789"

  /** Reads the object, and calls `onPiece` after each piece. */
  const read = (archive: Archive["Service"], onPiece: () => void) =>
    Stream.mkString(Stream.map(archive.get("a/1"), (piece) => {
      setImmediate(onPiece)
      return Buffer.from(piece).toString()
    }))

  /** Returns a fault that breaks a download once the reader has its bytes. */
  const breaking = () => {
    let end: (() => unknown) | undefined
    const fault: Fault = (response, request) => {
      end = () => response.socket?.end()
      some(content)(response, request)
    }
    return { fault, onPiece: () => void end?.() }
  }

  test(
    "goes on where it broke, as long as it makes progress",
    Effect.fnUntraced(function*(s3) {
      yield* put(s3.archive, "a/1", content)
      const { fault, onPiece } = breaking()
      s3.faults.push(...Array.from({ length: 6 }, () => fault), reset)
      assert.strictEqual(yield* read(s3.archive, onPiece), content)
      assert.deepStrictEqual(
        s3.received.slice(2).map(({ headers }) => headers.range),
        [4, 8, 12, 16, 20, 24, 24].map((at) => `bytes=${at}-`)
      )
    })
  )

  test(
    "is resumed for minutes if the object is large",
    Effect.fnUntraced(function*(s3) {
      const long = "x".repeat(9 << 20)
      s3.objects.set(`${prefix}/a/1`, Buffer.from(long))
      let end: (() => unknown) | undefined
      const breaks: Fault = (response, request) => {
        some(long)(response, request)
        end = () => response.socket?.end()
      }
      s3.faults.push(breaks, ...times(22, slowDown))
      assert.lengthOf(yield* read(s3.archive, () => void end?.()), long.length)
      assert.isEmpty(s3.faults)
    })
  )

  test(
    "goes on where it stalled",
    Effect.fnUntraced(function*(s3, { expire }) {
      yield* put(s3.archive, "a/1", content)
      s3.faults.push(some(content))
      assert.strictEqual(yield* read(s3.archive, () => s3.received.length === 2 && expire(silenceMsMax)), content)
    })
  )

  test(
    "never joins the halves of two objects, or repeats bytes",
    Effect.fnUntraced(function*(s3) {
      yield* put(s3.archive, "a/1", content.toUpperCase())
      const { fault, onPiece } = breaking()
      s3.faults.push(fault)
      assert.include((yield* Effect.flip(read(s3.archive, onPiece))).message, "was replaced while it was being read")
      s3.faults.push(fault, (response) => response.writeHead(200, { etag: etagOf(Buffer.from(content)) }).end(content))
      assert.include((yield* Effect.flip(read(s3.archive, onPiece))).message, "can't be resumed")
    })
  )
})
