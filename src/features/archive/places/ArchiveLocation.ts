/**
 * Chooses the layer of an archive by its location: `s3://bucket/prefix`, or a directory.
 *
 * An invalid location may contain a secret, so no error repeats it.
 */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as MistypedPaths from "../../../layers/storage/MistypedPaths.ts"
import type { Archive, ArchiveError } from "../Archive.ts"
import * as Objects from "../Objects.ts"
import * as Bucket from "../s3/Bucket.ts"
import type * as Requests from "../s3/Requests.ts"
import * as ArchiveDirectory from "./ArchiveDirectory.ts"

export type Environment = Bucket.Environment

type Parsed = { readonly problem: string } | { readonly directory: string } | { readonly bucket: Bucket.Bucket }

const forms = "Use a directory or s3://BUCKET/PREFIX"

const parse = (location: string, env: Environment): Parsed => {
  if (location.trim() === "") return { problem: `the location of the archive is empty. ${forms}` }
  if (/^\s*s3:/i.test(location)) {
    const bucket = Bucket.parse(location, env)
    return typeof bucket === "string" ? { problem: bucket } : { bucket }
  }
  const [, scheme] = /^\s*([a-z][a-z0-9+.-]+):\//i.exec(location) ?? []
  if (scheme === undefined) {
    const mistake = MistypedPaths.problem(location)
    return mistake === undefined ? { directory: location } : { problem: mistake }
  }
  const forEndpoint = /^https?$/i.test(scheme) ? ", and set AWS_ENDPOINT_URL to the address of an S3 server" : ""
  return { problem: `an archive can't be at a URL that begins with ${scheme}://. ${forms}${forEndpoint}` }
}

/** Returns the reason why the location or the variables `AWS_*` are unusable. Sends no request. */
export const problem = (location: string, env: Environment = process.env): string | undefined => {
  const parsed = parse(location, env)
  return "problem" in parsed ? parsed.problem : undefined
}

/** Fails with the `problem`, if there is one. Doesn't contact the archive until it is used. */
export const layer = (
  location: string,
  env: Environment = process.env,
  options: ArchiveDirectory.Options & Requests.Options = {}
): Layer.Layer<Archive, ArchiveError> =>
  Layer.unwrap(Effect.gen(function*() {
    const parsed = parse(location, env)
    if ("problem" in parsed) return yield* Objects.failed(parsed.problem)
    if ("directory" in parsed) return ArchiveDirectory.layer(parsed.directory, options)
    // Load the S3 code now, and not at its first use, because an upgrade may replace the package's
    // files while the server runs.
    const ArchiveS3 = yield* Effect.promise(() => import("./ArchiveS3.ts"))
    return ArchiveS3.layer(parsed.bucket, options)
  }))
