/**
 * Runs the check of `titan snapshot status` on so many generated logs as its argument says. The
 * archive is in this process, because millions of downloads would take too long.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import { crc32 } from "node:zlib"
import { noop } from "../../src/domain/Entry.ts"
import type { Archive, Listed } from "../../src/features/archive/Archive.ts"
import * as ObjectNames from "../../src/features/archive/formats/ObjectNames.ts"
import * as ArchiveMemory from "../../src/features/archive/places/ArchiveMemory.ts"
import * as ArchiveCheck from "../../src/features/archive/reading/ArchiveCheck.ts"
import * as EntryCodec from "../../src/layers/wire/EntryCodec.ts"
import { writer } from "../features/archive/archivedObjects.ts"

const last = 1 + Number(process.argv[2])
const prefix = "h/log/"
const crcs = new Uint32Array(last + 1)
const memory = ArchiveMemory.make()
let downloads = 0

const indexOf = (name: string): number => Number(name.slice(prefix.length, prefix.length + 15))

const blockAt = (index: number): Uint8Array => EntryCodec.encodeEntries([{ index, term: 1, payload: noop }])

const listedAt = (index: number): Listed => {
  const lastCrc = crcs[index] ||= crc32(blockAt(index))
  const log = { first: index, last: index, earliestMs: index, latestMs: index, merges: 0, lastCrc }
  return { name: ObjectNames.ofLog("h", log), sizeBytes: 64 }
}

/** Returns a log of format 1 with one mark and one entry, faster than `LogObject.put`. */
const download = (index: number): Buffer => {
  downloads++
  const block = blockAt(index)
  const bytes = Buffer.allocUnsafe(34 + block.length).fill(0)
  bytes.write("TITANARC\x01\0\0\0\x01")
  bytes.writeUIntBE(index, 13, 6)
  bytes.writeUIntBE(index, 19, 6)
  bytes.writeUInt32BE(block.length, 26)
  bytes.set(block, 30)
  bytes.writeUInt32BE(crc32(bytes.subarray(0, -4)), bytes.length - 4)
  return bytes
}

const archive: Archive["Service"] = {
  ...memory,
  get: (name) => name.startsWith(prefix) ? Stream.succeed(download(indexOf(name))) : memory.get(name),
  list: (folder, after = "") =>
    `${folder}/` === prefix
      ? Stream.map(Stream.range(Math.max(2, indexOf(after)), last, 1000), listedAt)
      : memory.list(folder, after)
}

const [report] = await Effect.runPromise(Effect.andThen(writer(memory).base(1, 1), ArchiveCheck.run(archive)))
process.stdout.write(JSON.stringify({ ...report, periods: report?.periods.map((period) => period.last), downloads }))
