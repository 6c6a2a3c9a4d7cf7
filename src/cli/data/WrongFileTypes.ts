/**
 * Recognizes files that aren't backups by their first bytes, such as compressed or encoded backups
 * and error pages.
 */
import * as Effect from "effect/Effect"
import { Buffer } from "node:buffer"
import { open, stat } from "node:fs/promises"
import type { Readable } from "node:stream"
import { propertiesOf } from "../../support/Properties.ts"

/**
 * The number of bytes to examine. The file may be a server's error response that was saved in place
 * of a backup, and any such response fits into this size.
 */
const beginningBytes = 16 << 10

/** Returns the first bytes of a stream and leaves them in it for the next reader. */
const peek = (stream: Readable): Promise<Buffer> =>
  new Promise((resolve) => {
    const done = (bytes: Buffer): void => {
      stream.off("readable", look).off("end", ended).off("error", ended)
      resolve(bytes)
    }
    const look = (): void => {
      const bytes: Buffer | null = stream.read()
      if (bytes !== null) stream.unshift(bytes)
      done(bytes ?? Buffer.alloc(0))
    }
    const ended = (): void => done(Buffer.alloc(0))
    stream.on("readable", look).on("end", ended).on("error", ended)
  })

const readBeginning = async (path: string): Promise<Buffer | undefined> => {
  if (path === "-") return peek(process.stdin)
  // Read only regular files. Reading from a pipe would consume bytes that the caller still needs.
  if (!(await stat(path)).isFile()) return undefined
  const file = await open(path, "r")
  try {
    const { buffer, bytesRead } = await file.read(Buffer.alloc(beginningBytes), 0, beginningBytes, 0)
    return buffer.subarray(0, bytesRead)
  } finally {
    await file.close()
  }
}

/**
 * Returns the first bytes of the file at `path`, or of standard input (`-`). Returns `undefined` if
 * they can't be read, or can't be read twice.
 */
export const readFirstBytes = (path: string): Effect.Effect<Buffer | undefined> =>
  Effect.orElseSucceed(Effect.tryPromise(() => readBeginning(path)), () => undefined)

interface Packed {
  readonly magic: ReadonlyArray<number>
  readonly name: string
  readonly unpack: string
}

const packed: ReadonlyArray<Packed> = [
  { magic: [0x1f, 0x8b], name: "gzip", unpack: "gunzip" },
  { magic: [0x50, 0x4b, 0x03, 0x04], name: "zip", unpack: "unzip" },
  { magic: [0x28, 0xb5, 0x2f, 0xfd], name: "zstd", unpack: "unzstd" },
  { magic: [0xfd, 0x37, 0x7a, 0x58, 0x5a], name: "xz", unpack: "unxz" },
  { magic: [0x42, 0x5a, 0x68], name: "bzip2", unpack: "bunzip2" }
]

/** The first bytes of every snapshot (`SnapshotFormat.ts`). */
const magic = Buffer.from("TITANSNP")

/**
 * The start of a backup that is encoded in base64. It covers only six bytes, because base64 encodes
 * groups of three, and the next group depends on the bytes after the magic.
 */
const magicInBase64 = magic.subarray(0, 6).toString("base64")

const saveAgain = "Save it again, with titan snapshot save or curl --fail"

/** Returns the error of a Titan server if `text` is one, as saved by `curl`. */
const errorIn = (text: string): string | undefined => {
  try {
    const { _tag: tag, message }: { readonly _tag?: unknown; readonly message?: unknown } = propertiesOf(
      JSON.parse(text)
    )
    return typeof tag === "string" ? `${tag}${typeof message === "string" ? `: ${message}` : ""}` : undefined
  } catch {
    return undefined
  }
}

/**
 * Returns why a file that begins with `bytes` isn't a backup and what to do, or `undefined` if the
 * bytes don't tell.
 */
export const describeOtherFile = (bytes: Buffer | undefined): string | undefined => {
  if (bytes === undefined) return undefined
  if (bytes.length === 0) return "it is empty. Use another file"
  const found = packed.find((one) => bytes.subarray(0, one.magic.length).equals(Buffer.from(one.magic)))
  if (found !== undefined) return `it is compressed with ${found.name}. Decompress it first, with ${found.unpack}`
  if (bytes.toString("latin1", 257, 262) === "ustar") return "it is a tar archive. Unpack it first, with tar -x"
  const text = bytes.toString("utf8").trimStart()
  if (text.startsWith(magicInBase64)) return `it is encoded in base64. Decode it first, with base64 -d`
  const error = errorIn(text)
  if (error !== undefined) return `it contains an error from a server, ${error}. ${saveAgain}`
  return /^[{[]|^<(!doctype|html|\?xml)/i.test(text)
    ? `it contains a page from a server, ${JSON.stringify(text.slice(0, 60))}. ${saveAgain}`
    : undefined
}
