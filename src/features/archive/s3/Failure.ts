/** Explains why a request to S3 has failed, and decides whether a retry can help. */
import type { IncomingHttpHeaders } from "node:http"
import type { Bucket, Credentials } from "./Bucket.ts"
import * as Xml from "./Xml.ts"

export interface Failure {
  /** Says what happened and what to do. */
  readonly problem: string
  readonly isTransient: boolean
  /** S3's code, such as `NoSuchKey`. */
  readonly code?: string
}

export const permanent = (problem: string): Failure => ({ problem, isTransient: false })

export const transient = (problem: string): Failure => ({ problem, isTransient: true })

export const notS3 = (what: string): Failure => transient(`${what}. Check that the endpoint is an S3 server`)

export const ofNetwork = ({ host }: URL, error: unknown): Failure => {
  const { code = "", message } = error as NodeJS.ErrnoException
  if (/CERT|UNABLE_TO_VERIFY/.test(code)) {
    return permanent(
      `the certificate of ${host} is not trusted (${code}). Check the endpoint, or set NODE_EXTRA_CA_CERTS`
    )
  }
  const advice = code === "EPROTO"
    ? "Check whether the endpoint uses http or https"
    : "Check the endpoint and the network"
  return transient(`the connection to ${host} failed (${code || message}). ${advice}`)
}

/**
 * Error codes that are worth a retry, whatever the HTTP status. S3 can send one even with status
 * 200, when it completes an upload.
 */
const transientCodes: ReadonlySet<string> = new Set([
  "InternalError",
  "ServiceUnavailable",
  "SlowDown",
  "RequestTimeout",
  "OperationAborted",
  "IncompleteBody",
  "BadDigest",
  "XAmzContentSHA256Mismatch"
])

const renewToken = "Renew AWS_SESSION_TOKEN with its keys and restart, or use keys that don't expire"

const adviceByCode: ReadonlyMap<string, string> = new Map([
  ["NoSuchBucket", "Create the bucket, or correct its name"],
  ["NoSuchUpload", "The upload was aborted. Check that no lifecycle rule or tool aborts uploads within a day"],
  ["InvalidAccessKeyId", "Check AWS_ACCESS_KEY_ID, and AWS_SESSION_TOKEN if the key is temporary"],
  ["SignatureDoesNotMatch", "Check AWS_SECRET_ACCESS_KEY"],
  ["ExpiredToken", renewToken],
  ["InvalidToken", renewToken],
  ["RequestTimeTooSkewed", "Set the clock of this machine, which differs too much from that of S3"],
  ["PreconditionFailed", "The object was replaced while it was being read, so try again"],
  ["InvalidObjectState", "Restore the object from cold storage, and keep the archive in a class that can be read"]
])

const adviceByStatus = (status: number): string =>
  status === 401 || status === 403
    ? "Check the credentials, and allow them s3:ListBucket, s3:GetObject, s3:PutObject, s3:DeleteObject and " +
      "s3:AbortMultipartUpload. If the bucket demands encryption, set AWS_S3_SSE"
    : status >= 300 && status < 400
    ? "Check AWS_REGION and the endpoint, because redirects are not followed"
    : "Check the endpoint and the settings of the bucket"

/** Returns true if S3 has rejected the credentials, so that a retry with new ones may succeed. */
export const refusesKeys = ({ code = "" }: Pick<Failure, "code">): boolean =>
  ["ExpiredToken", "InvalidToken", "InvalidAccessKeyId", "SignatureDoesNotMatch"].includes(code)

/** Returns true if the server says that it accepts a bucket only in the host's name. */
export const needsVirtualHost = ({ code = "" }: Failure): boolean =>
  ["SecondLevelDomainForbidden", "PathStyleDomainForbidden", "VirtualHostDomainRequired"].includes(code)

/**
 * Shortens a text from S3 or a library, and removes its line breaks and control characters, so that
 * it fits into one log line.
 */
export const inOneLine = (text: string): string =>
  text.replaceAll(/[\s\p{Cc}]+/gu, " ").slice(0, 300).replace(/[. ]+$/, "")

/** Quotes a server's text without the credentials, which some servers repeat in their errors. */
const quoted = (credentials: Credentials, text: string): string =>
  inOneLine(
    Object.values(credentials)
      .toSorted((a, b) => b.length - a.length)
      .reduce((rest, secret) => rest.replaceAll(secret, "<redacted>"), text)
  )

export const ofAnswer = (
  bucket: Bucket,
  credentials: Credentials,
  { headers, status }: { readonly status: number; readonly headers: IncomingHttpHeaders },
  body: Xml.Element | undefined
): Failure => {
  const code = Xml.text(body, "Code") ?? ""
  const isTransient = transientCodes.has(code) || status === 408 || status === 429 || (status >= 500 && status !== 501)
  const region = String(headers["x-amz-bucket-region"] ?? Xml.text(body, "Region") ?? "")
  // Blame the region only for these statuses. Some servers name their region in every error
  // although they accept any region, so a different name alone proves nothing.
  const isElsewhere = (status === 301 || status === 307 || status === 400) && region !== "" && region !== bucket.region
  const specific = bucket.credentials === undefined && refusesKeys({ code })
    ? "Check the credentials of the profile or role"
    : adviceByCode.get(code)
  const advice = specific ?? (isTransient
    ? "Check the S3 server, or try again later"
    : isElsewhere
    ? `Set AWS_REGION to ${quoted(credentials, region)}, because the bucket is not in ${bucket.region}`
    : adviceByStatus(status))
  const said = quoted(credentials, [code, Xml.text(body, "Message") ?? ""].filter((part) => part !== "").join(": "))
  return { problem: `S3 answered ${status}${said === "" ? "" : ` (${said})`}. ${advice}`, isTransient, code }
}
