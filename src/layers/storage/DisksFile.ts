/**
 * The file `disks` of a server's directory, which stores the disk id of each other server of the
 * cluster (`KnownDisks`). The ids reveal a server that returns without its data.
 *
 * ```
 * file = magic "TITANDSK" · version u32 = 1 · CRC u32 of the file's other bytes · length u32 · JSON, UTF-8   (integers are big-endian)
 * JSON = { "clusterId", "nodeId", "diskId", "isAdmitted": true, "disks": [["n2", "0f…"], …], "since": [["n2", 57], …] }
 * ```
 *
 * `since` has the log index from which each server has had its disk. It is optional, and versions
 * before 0.7.0 ignore it.
 *
 * The first three fields of the JSON say to which log the file belongs, as the header of a log
 * segment does. Magic, version and CRC are at the same place in every version, so that an unknown
 * version can be told from damage.
 *
 * The file is always replaced as a whole (`storage/wal/WholeFile.ts`). If a crash leaves a
 * `disks.partial`, the next start deletes it. So an incomplete `disks` is damage. The file is never
 * written before the directory has a log segment. If it exists without any segment, or has a
 * different disk id from the segments, the log has been deleted: such a server has lost its disk,
 * and does not start.
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { Buffer } from "node:buffer"
import * as Path from "node:path"
import { type Identity, type KnownDisks, noKnownDisks, StorageError } from "../../services/Storage.ts"
import { headerChecksum } from "./HeaderChecksum.ts"
import * as File from "./wal/File.ts"
import * as WholeFile from "./wal/WholeFile.ts"

const magic = "TITANDSK"
const version = 1
const fixedBytes = 20
/** The limit on the size of the file. No cluster's list of disks reaches it. */
const bytesMax = 4 << 20

const name = "disks"

const Json = Schema.fromJsonString(Schema.Struct({
  clusterId: Schema.String,
  nodeId: Schema.String,
  diskId: Schema.String,
  isAdmitted: Schema.Boolean,
  disks: Schema.Array(Schema.Tuple([Schema.String, Schema.String])),
  since: Schema.optionalKey(Schema.Array(Schema.Tuple([Schema.String, Schema.Int])))
}))
const encodeJson = Schema.encodeSync(Json)
const decodeJson = Schema.decodeUnknownSync(Json)

const encode = ({ clusterId, diskId, nodeId }: Identity, { disks, isAdmitted, since }: KnownDisks): Buffer => {
  const added = since !== undefined && since.size > 0 && { since: [...since] }
  const json = Buffer.from(encodeJson({ clusterId, nodeId, diskId, isAdmitted, disks: [...disks], ...added }))
  const bytes = Buffer.alloc(fixedBytes + json.length)
  bytes.write(magic, 0, "latin1")
  bytes.writeUInt32BE(version, 8)
  bytes.writeUInt32BE(json.length, 16)
  json.copy(bytes, fixedBytes)
  bytes.writeUInt32BE(headerChecksum(bytes), 12)
  return bytes
}

const damaged = (path: string, problem: string): StorageError =>
  new StorageError({
    reason: "Corrupt",
    path,
    message:
      `${path} is damaged: ${problem}. Nothing was changed. It records the disks of the other servers, so that none of them returns without its `
      + `promises. The other servers have the same record: unless one of them has lost its disk, delete this file and start again`
  })

const unsupported = (path: string, found: number): StorageError =>
  new StorageError({
    reason: "Unsupported",
    path,
    message:
      `${path} has format version ${found}; this program reads version ${version}. Nothing was changed. Start this server `
      + `with a program that reads that version, such as the one that wrote it`
  })

const decode = Effect.fnUntraced(function*(path: string, bytes: Buffer) {
  if (bytes.length < fixedBytes) return yield* damaged(path, `it has ${bytes.length} bytes`)
  if (bytes.toString("latin1", 0, 8) !== magic) return yield* damaged(path, "it has another format")
  if (bytes.readUInt32BE(12) !== headerChecksum(bytes)) return yield* damaged(path, "its bytes do not match their CRC")
  if (bytes.readUInt32BE(8) !== version) return yield* unsupported(path, bytes.readUInt32BE(8))
  if (bytes.readUInt32BE(16) !== bytes.length - fixedBytes) {
    return yield* damaged(path, "its length field is wrong")
  }
  return yield* Effect.try({
    try: () => decodeJson(bytes.toString("utf8", fixedBytes)),
    catch: (error) => damaged(path, `its CRC is right, but its content is invalid (${(error as Error).message})`)
  })
})

/**
 * Reads the file in `directory`, which must belong to the log with this `identity`. `identity` is
 * `undefined` if the directory has no segment.
 */
export const read = Effect.fnUntraced(function*(directory: string, identity: Identity | undefined) {
  const bytes = yield* WholeFile.read(directory, name, bytesMax)
  if (bytes === undefined) return noKnownDisks
  const path = Path.join(directory, name)
  const { disks, isAdmitted, since, ...owner } = yield* decode(path, bytes)
  if (owner.clusterId === identity?.clusterId && owner.nodeId === identity.nodeId && owner.diskId === identity.diskId) {
    return { isAdmitted, disks: new Map(disks), ...(since && { since: new Map(since) }) } satisfies KnownDisks
  }
  return yield* new StorageError({
    reason: "Foreign",
    path,
    message:
      `${path} belongs to a log of server ${owner.nodeId} of cluster ${owner.clusterId} that is not in this directory (any more). Nothing was `
      + `changed. If that log is lost, that server may not go on as this member, because it would forget what it promised: run titan member `
      + `replace ${owner.nodeId} NEW=URL, with a new server under a new id and a directory of its own`
  })
})

/** Deletes the file durably, and with it all known disks. */
export const remove = (directory: string): Effect.Effect<void, StorageError> => WholeFile.remove(directory, name)

/** Deletes the partial file that a crash may have left. */
export const clean = Effect.fnUntraced(function*(directory: string) {
  const partialName = WholeFile.partialName(name)
  if ((yield* File.list(directory)).includes(partialName)) yield* File.unlink(Path.join(directory, partialName))
})

/**
 * Returns once `known` is durable. Every call writes the whole file, so it doesn't matter what a
 * failed earlier call left on disk.
 */
export const write = (
  directory: string,
  identity: Identity,
  known: KnownDisks
): Effect.Effect<void, StorageError> => Effect.suspend(() => WholeFile.write(directory, name, encode(identity, known)))
