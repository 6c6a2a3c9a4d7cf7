/** An archive in a bucket of S3, or of another server with its API. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Redacted from "effect/Redacted"
import * as Stream from "effect/Stream"
import { Archive, type ArchiveError, type Listed } from "../Archive.ts"
import * as Objects from "../Objects.ts"
import type { Bucket, Query } from "../s3/Bucket.ts"
import * as Download from "../s3/Download.ts"
import type { Failure } from "../s3/Failure.ts"
import * as Providers from "../s3/Providers.ts"
import * as Renewal from "../s3/Renewal.ts"
import * as Requests from "../s3/Requests.ts"
import * as Upload from "../s3/Upload.ts"
import * as Xml from "../s3/Xml.ts"
import * as Subfolders from "./Subfolders.ts"

interface Page {
  readonly xml: Xml.Element
  /** The token for the next page, if there is one. */
  readonly next: string | undefined
}

/**
 * Parses one page of a listing. Rejects a truncated page without a usable token for the next one,
 * because the objects that were left out would look like a gap in the archive.
 */
const readPage = (token: string | undefined): Requests.Read<Page> => (xml) => {
  if (xml?.name !== "ListBucketResult") return undefined
  if (Xml.text(xml, "IsTruncated") !== "true") return { xml, next: undefined }
  const next = Xml.text(xml, "NextContinuationToken") ?? ""
  return next === "" || next === token ? undefined : { xml, next }
}

const failureIn = (location: string) => (doing: string, name: string) => ({ problem }: Failure): ArchiveError =>
  Objects.failed(`could not ${doing} ${location}/${name}: ${problem}`)

interface Lists extends Pick<Archive["Service"], "folders"> {
  /** Lists a folder. With `isDeep`, the list includes the objects in subfolders. */
  readonly list: (folder: string, after: string, isDeep: boolean) => Stream.Stream<Listed, ArchiveError>
}

const makeLists = ({ location, prefix }: Bucket, requests: Requests.Requests): Lists => {
  const failed = failureIn(location)

  /** Returns the pages of ListObjectsV2 for `folder`, which must be `""` or end with `/`. */
  const pages = (folder: string, first: Query = {}, isDeep = false): Stream.Stream<Xml.Element, ArchiveError> =>
    Stream.paginate(undefined, (token: string | undefined) => {
      const from = token === undefined ? first : { "continuation-token": token }
      const query = { "list-type": "2", ...(!isDeep && { delimiter: "/" }), "prefix": prefix + folder, ...from }
      return Effect.mapBoth(requests.call({ method: "GET", query }, readPage(token)), {
        onFailure: failed("list", folder),
        onSuccess: ({ next, xml }) => [[xml], Option.fromUndefinedOr(next)] as const
      })
    })

  // Send `start-after` only for a name inside the folder. SeaweedFS, an S3-compatible server, lists
  // nothing if that parameter is the folder itself.
  const startAfter = (folder: string, after: string): Query =>
    after.startsWith(`${folder}/`) && after !== `${folder}/` ? { "start-after": prefix + after } : {}

  const objectsIn = (page: Xml.Element): ReadonlyArray<Listed> =>
    Xml.children(page, "Contents").map((xml) => ({
      name: Xml.text(xml, "Key")?.slice(prefix.length) ?? "",
      sizeBytes: Number(Xml.text(xml, "Size"))
    }))

  const foldersIn = (page: Xml.Element): ReadonlyArray<string> =>
    Xml.children(page, "CommonPrefixes").map((xml) => Xml.text(xml, "Prefix")?.slice(prefix.length, -1) ?? "")

  return {
    list: (folder, after, isDeep) =>
      Stream.unwrap(Effect.as(
        Objects.checkName(folder),
        pages(`${folder}/`, startAfter(folder, after), isDeep).pipe(
          Stream.map(objectsIn),
          Stream.flattenIterable,
          Stream.filter(({ name }) => name > after && Objects.isName(name))
        )
      )),
    // Sort the names again, because S3 sorts folders with their final `/`, which puts `a.b` before
    // `a`.
    folders: Effect.map(
      Stream.runCollect(pages("")),
      (all) => [...new Set(all.flatMap(foldersIn))].filter(Objects.isName).toSorted()
    )
  }
}

/** Does no I/O until it is used. */
const make = (bucket: Bucket, requests: Requests.Requests): Archive["Service"] => {
  const { encryption: headers = {}, location } = bucket
  const failed = failureIn(location)
  const { folders, list } = makeLists(bucket, requests)
  const flat: Archive["Service"] = {
    location,
    put: (name, sizeBytes, bytes) => {
      const target = { call: requests.call, name, sizeBytes, headers, failed: failed("write", name) }
      return Effect.andThen(
        Objects.checkName(name),
        Upload.put(target, Objects.sized(name, sizeBytes, bytes))
      )
    },
    get: (name) =>
      Stream.unwrap(Effect.as(
        Objects.checkName(name),
        Stream.mapError(
          Download.stream(requests, name),
          (failure) => failure.code === "NoSuchKey" ? Objects.missing(location, name) : failed("read", name)(failure)
        )
      )),
    list: (folder, after = "") => list(folder, after, false),
    folders,
    remove: (name) =>
      Effect.andThen(
        Objects.checkName(name),
        Effect.catch(
          Effect.asVoid(requests.call({ method: "DELETE", name }, () => true)),
          (failure) => failure.code === "NoSuchKey" ? Effect.void : Effect.fail(failed("delete", name)(failure))
        )
      )
  }
  // Cache whether a folder has subfolders. A bucket has them only if it was copied from a
  // directory, and servers never add any, so the answer doesn't change.
  const hasObjects = new Map<string, boolean>()
  return Subfolders.including(flat, {
    exists: Effect.fnUntraced(function*(root) {
      if (!hasObjects.has(root)) hasObjects.set(root, Option.isSome(yield* Stream.runHead(list(root, "", true))))
      return hasObjects.get(root) === true
    }),
    list: (root, after) => list(root, after, true),
    remove: flat.remove
  })
}

const keysOf = ({ credentials, region }: Bucket): Effect.Effect<Renewal.Keys, Failure> =>
  credentials === undefined
    ? Effect.map(Providers.make(region), Renewal.make)
    : Effect.succeed({ current: Effect.sync(() => Redacted.value(credentials)) })

export const layer = (bucket: Bucket, options: Requests.Options): Layer.Layer<Archive, ArchiveError> =>
  Layer.effect(
    Archive,
    Effect.mapBoth(keysOf(bucket), {
      onFailure: ({ problem }) => Objects.failed(problem),
      onSuccess: (keys) => make(bucket, Requests.make(bucket, keys, options))
    })
  )
