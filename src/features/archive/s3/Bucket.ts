/** Reads the address of a bucket and its credentials from `s3://…` and the variables `AWS_*`. */
import * as Redacted from "effect/Redacted"
import { listed } from "../../../services/text/Wording.ts"
import * as CredentialSource from "./CredentialSource.ts"

export type Environment = Readonly<Record<string, string | undefined>>

export interface Credentials {
  readonly accessKeyId: string
  readonly secretAccessKey: string
  readonly sessionToken?: string
}

export interface Bucket {
  /** `s3://bucket/prefix`, without a final `/`. */
  readonly location: string
  readonly name: string
  /** The beginning of all keys. It is empty or ends with `/`. */
  readonly prefix: string
  /** The URL of the bucket, without a final `/`. */
  readonly url: string
  /** The virtual-hosted URL, with the bucket in the host name, for a server that refuses `url`. */
  readonly virtualUrl?: string
  readonly region: string
  /** The headers that ask S3 to encrypt a new object. */
  readonly encryption?: Readonly<Record<string, string>>
  /** The access keys from the environment variables, if they are set. */
  readonly credentials: Redacted.Redacted<Credentials> | undefined
}

/**
 * The longest prefix, in bytes. S3 allows keys of 1024 bytes, and the rest is needed for the names
 * of the archive's objects.
 */
const prefixBytesMax = 700

const required = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"] as const

/**
 * Returns the first of these variables that is set. Trims the value, because one that was read from
 * a file often ends with a line break.
 */
const first = (env: Environment, ...names: ReadonlyArray<string>): { name: string; value: string } | undefined =>
  names.map((name) => ({ name, value: env[name]?.trim() ?? "" })).find(({ value }) => value !== "")

/** As in the AWS CLI, the prefix is taken literally, so `%20` is not a space. */
const parseLocation = (location: string): Pick<Bucket, "location" | "name" | "prefix"> | string => {
  const [, name = "", path = ""] = /^s3:\/\/([^/]*)\/?(.*)$/is.exec(location) ?? []
  if (name.includes("@") || (name.includes(":") && path.includes("@"))) {
    return `the URL of the archive contains credentials. Remove them, and set ${listed(required)}`
  }
  if (name === "") return "the URL of the archive names no bucket. Write it as s3://BUCKET/PREFIX"
  if (location.includes("?")) {
    return "the URL of the archive has a query. Remove it, and set credentials, region and endpoint in the variables AWS_*"
  }
  if (!/^[a-z0-9][\w.-]{1,254}$/i.test(name)) {
    return "the URL of the archive has an invalid name of a bucket. Write it as s3://BUCKET/PREFIX, and set " +
      "AWS_ENDPOINT_URL for a server other than AWS"
  }
  const folder = path.replace(/\/+$/, "")
  // Refuse control characters, and parts that are empty, `.` or `..`. URLs and many servers
  // normalize such paths, so objects would be stored under other keys than intended.
  if (folder !== "" && folder.split("/").some((part) => /^\.{0,2}$|[\p{Cc}\p{Cs}]/u.test(part))) {
    return "the prefix of the archive has a control character, or a part that is empty, \".\" or \"..\". Choose another"
  }
  if (new TextEncoder().encode(folder).length > prefixBytesMax) {
    return `the prefix of the archive has more than ${prefixBytesMax} bytes. Choose a shorter one`
  }
  return folder === ""
    ? { location: `s3://${name}`, name, prefix: "" }
    : { location: `s3://${name}/${folder}`, name, prefix: `${folder}/` }
}

const parseCredentials = (env: Environment): Credentials | string | undefined => {
  const [key, secret, token] = [...required, "AWS_SESSION_TOKEN"].map((name) => first(env, name))
  if (key === undefined && secret === undefined) {
    return CredentialSource.mayExist(env) ? undefined : CredentialSource.missing
  }
  if (key === undefined || secret === undefined) {
    const missing = required.filter((name) => first(env, name) === undefined)
    return `an archive in S3 needs credentials. Set ${
      listed(missing)
    }; a profile or role is used only if neither key is set`
  }
  const invalid = [key, token].find((one) => one !== undefined && !CredentialSource.fitsHeader(one.value))
  if (invalid !== undefined) return `${invalid.name} contains a space or a character outside of ASCII. Correct it`
  return { accessKeyId: key.value, secretAccessKey: secret.value, ...token && { sessionToken: token.value } }
}

const parseEncryption = (env: Environment): Pick<Bucket, "encryption"> | string => {
  const method = first(env, "AWS_S3_SSE")?.value
  const key = first(env, "AWS_S3_SSE_KMS_KEY_ID")?.value
  if (key !== undefined && (method?.startsWith("aws:kms") !== true || !CredentialSource.fitsHeader(key))) {
    return "AWS_S3_SSE_KMS_KEY_ID must be the id or ARN of a key, and needs AWS_S3_SSE=aws:kms"
  }
  if (method === undefined) return {}
  if (!["AES256", "aws:kms", "aws:kms:dsse"].includes(method)) {
    return "AWS_S3_SSE must be AES256, aws:kms or aws:kms:dsse"
  }
  const header = "x-amz-server-side-encryption"
  return { encryption: { [header]: method, ...key !== undefined && { [`${header}-aws-kms-key-id`]: key } } }
}

/**
 * Returns the URL of a bucket at AWS. The bucket's name goes into the host name only if it is a
 * single DNS label, because AWS's certificates cover no more. Other names go into the path.
 */
const urlAtAws = (name: string, region: string): string => {
  const host = `s3.${region}.amazonaws.com${region.startsWith("cn-") ? ".cn" : ""}`
  return /^[a-z0-9-]{1,63}$/.test(name) ? `https://${name}.${host}` : `https://${host}/${name}`
}

/**
 * Returns the bucket, or an error message if the location or the variables are invalid. The message
 * never quotes a value, because that could be a secret.
 */
export const parse = (location: string, env: Environment): Bucket | string => {
  const place = parseLocation(location)
  if (typeof place === "string") return place
  const credentials = parseCredentials(env)
  if (typeof credentials === "string") return credentials
  const { name: variable, value: region } = first(env, "AWS_REGION", "AWS_DEFAULT_REGION") ?? { value: "us-east-1" }
  if (!/^[\w-]{1,63}$/.test(region)) return `${variable} is not the name of a region. Set it to one such as eu-west-1`
  const encryption = parseEncryption(env)
  if (typeof encryption === "string") return encryption
  const bucket = { ...place, ...encryption, region, credentials: credentials && Redacted.make(credentials) }
  const endpoint = first(env, "AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL")
  if (endpoint === undefined) return { ...bucket, url: urlAtAws(place.name, region) }
  const address = endpoint.value.replace("://{bucket}.", `://${place.name}.`)
  const isVirtual = address !== endpoint.value
  const url = /[{}]/.test(address) ? null : URL.parse(address)
  if (endpoint.value.includes("@")) {
    return `${endpoint.name} contains credentials. Remove them, and set ${listed(required)}`
  }
  if (url === null || !/^https?:$/.test(url.protocol) || url.search !== "" || url.hash !== "") {
    return `${endpoint.name} is not the URL of a server. Write it as https://HOST, http://HOST:PORT or https://{bucket}.HOST`
  }
  const server = `${url.origin}${url.pathname.replace(/\/+$/, "")}`
  // Host names are converted to lower case, so a name with capitals would become another bucket's.
  const fitsHost = place.name === place.name.toLowerCase()
  if (isVirtual) {
    return fitsHost
      ? { ...bucket, url: server }
      : `the bucket's name has capitals. Remove {bucket} from ${endpoint.name}`
  }
  const virtualUrl = server.replace("://", `://${place.name}.`)
  return { ...bucket, url: `${server}/${place.name}`, ...fitsHost && URL.canParse(virtualUrl) && { virtualUrl } }
}

const escapeCharacter = (one: string): string => `%${one.charCodeAt(0).toString(16).toUpperCase()}`

/** Escapes all but the unreserved characters of RFC 3986, as AWS's request signing does. */
const escape = (text: string): string => encodeURIComponent(text).replaceAll(/[!'()*]/g, escapeCharacter)

export type Query = Readonly<Record<string, string>>

/** Returns the URL of an object, or the bucket's URL if there is no name. */
export const urlOf = ({ prefix, url }: Bucket, name: string | undefined, query: Query = {}): URL => {
  const path = name === undefined ? "" : `/${(prefix + name).split("/").map(escape).join("/")}`
  const search = Object.entries(query).map(([key, value]) => `${key}=${escape(value)}`).join("&")
  return new URL(`${url}${path}${search === "" ? "" : `?${search}`}`)
}
