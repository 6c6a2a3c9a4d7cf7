/** Stores an object with one request, or a large one in parts with bounded memory. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import type { ArchiveError } from "../Archive.ts"
import * as Objects from "../Objects.ts"
import type { Failure } from "./Failure.ts"
import type * as Requests from "./Requests.ts"
import * as Xml from "./Xml.ts"

type Call = Requests.Requests["call"]

export interface Target {
  readonly call: Call
  readonly name: string
  readonly sizeBytes: number
  /** Headers for the request that creates the object. S3 refuses them on the upload of a part. */
  readonly headers: Readonly<Record<string, string>>
  readonly failed: (failure: Failure) => ArchiveError
}

/**
 * Limits for a multipart upload. S3 requires at least 5 MiB for each part but the last, and allows
 * at most 10,000 parts.
 */
const partBytesMin = 8 << 20
const partsMax = 10_000

export const partBytesFor = (sizeBytes: number): number => Math.max(partBytesMin, Math.ceil(sizeBytes / partsMax))

const partsAtOnce = 2

/** The longest wait for S3 to abort an upload. It is short, because the server may be stopping. */
const abortMsMax = 2000

const readEtag: Requests.Read<string> = (_, { etag }) => etag

/**
 * Aborts an upload. Otherwise S3 would go on charging for its parts, which no list of objects
 * shows.
 */
const abort = (call: Call, name: string, uploadId: string): Effect.Effect<void> =>
  call({ method: "DELETE", name, query: { uploadId } }, () => true).pipe(
    Effect.timeout(abortMsMax),
    Effect.asVoid,
    Effect.catch(() =>
      Effect.logWarning(
        `the parts of ${name} may remain in the archive's bucket. Give it a lifecycle rule that aborts incomplete uploads`
      )
    )
  )

const hasObject = ({ call, name, sizeBytes }: Target): Effect.Effect<boolean> =>
  call({ method: "HEAD", name, isPatient: true }, (_, headers) => Number(headers["content-length"]) === sizeBytes)
    .pipe(Effect.orElseSucceed(() => false))

/**
 * Completes a multipart upload. `NoSuchUpload` counts as success if the object exists, because a
 * retry gets that error when the answer to the first attempt was lost.
 */
const complete = (target: Target, uploadId: string, parts: ReadonlyArray<string>): Effect.Effect<void, Failure> => {
  const { call, name } = target
  const root = "CompleteMultipartUpload"
  const body = Buffer.from(`<${root} xmlns="http://s3.amazonaws.com/doc/2006-03-01/">${parts.join("")}</${root}>`)
  const headers = { "content-type": "application/xml" }
  return call(
    { method: "POST", name, query: { uploadId }, headers, body, isPatient: true },
    (xml) => xml?.name === `${root}Result` ? xml : undefined
  ).pipe(
    Effect.catch((failure) =>
      failure.code === "NoSuchUpload"
        ? Effect.flatMap(hasObject(target), (has) => has ? Effect.void : Effect.fail(failure))
        : Effect.fail(failure)
    ),
    Effect.asVoid
  )
}

const putInParts = Effect.fnUntraced(
  function*<E>(target: Target, parts: Stream.Stream<Buffer<ArrayBuffer>, E>) {
    const { call, failed, headers, name } = target
    const uploadId = yield* Effect.acquireRelease(
      Effect.mapError(
        call({ method: "POST", name, headers, query: { uploads: "" } }, (xml) => Xml.text(xml, "UploadId")),
        failed
      ),
      (id, exit) => Exit.isSuccess(exit) ? Effect.void : abort(call, name, id),
      { interruptible: true }
    )
    const stored = yield* Stream.runCollect(Stream.mapEffect(Stream.zipWithIndex(parts), ([body, i]) =>
      Effect.mapBoth(
        call({ method: "PUT", name, query: { partNumber: String(i + 1), uploadId }, body, isPatient: true }, readEtag),
        {
          onFailure: failed,
          onSuccess: (etag) => `<Part><PartNumber>${i + 1}</PartNumber><ETag>${Xml.escape(etag)}</ETag></Part>`
        }
      ), { concurrency: partsAtOnce }))
    yield* Effect.mapError(complete(target, uploadId, stored), failed)
  },
  Effect.scoped
)

/**
 * Stores `bytes` as one object, which appears only after the stream has ended. The stream must
 * either deliver exactly `target.sizeBytes` bytes or fail.
 */
export const put = <E>(
  target: Target,
  bytes: Stream.Stream<Uint8Array, E>
): Effect.Effect<void, ArchiveError | E> => {
  const { call, failed, headers, name, sizeBytes } = target
  const partBytes = partBytesFor(sizeBytes)
  const parts = Objects.inParts(bytes, sizeBytes, partBytes)
  return sizeBytes > partBytes ? putInParts(target, parts) : Effect.flatMap(
    Stream.runCollect(parts),
    ([body = Buffer.alloc(0)]) =>
      Effect.asVoid(Effect.mapError(call({ method: "PUT", name, headers, body }, readEtag), failed))
  )
}
