/** Keeps the files that clients upload for imports on the leader's disk, for at most one term. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { randomUUID } from "node:crypto"
import { closeSync, mkdirSync, openSync, rmSync, statfsSync, writeFileSync } from "node:fs"
import { dirname, join } from "node:path"
import * as Reply from "../../../../services/machine/encoding/Reply.ts"
import type { EarlyCommand, NodeAccess } from "../../../../services/machine/interface/EarlyWork.ts"
import { byteSize } from "../../../../services/text/Wording.ts"
import { messageOf } from "../../../../support/Properties.ts"
import { orUndefined } from "../../model/Messages.ts"
import {
  type UploadCommand,
  uploadCommands,
  uploadFolder,
  uploadIdleMs,
  uploadReplies,
  type UploadReply
} from "../../model/UploadMessages.ts"
import { writeAll } from "../../pages/Wal.ts"
import { Files } from "../Files.ts"

export interface Parts {
  readonly path: string
  readonly isInThread: boolean
  readonly usage: { readonly bytesMax: number }
  readonly node: Pick<NodeAccess, "disk">
  readonly now: () => number
  /** Runs work until the end of the term. */
  readonly fork: (work: Effect.Effect<unknown>) => unknown
}

interface Upload {
  readonly bytes: number
  unsyncedBytes: number
  usedAtMs: number
}

const uploadsMax = 8

/**
 * An upload is synced after this many bytes. The operating system would otherwise write the whole
 * file at once, and the syncs of the Raft log would wait for that.
 */
const unsyncedBytesMax = 16 << 20

/**
 * Returns the size limit for an uploaded file. It is above the database's limit, because a file can
 * be larger than its imported rows, with half-empty pages or UTF-16.
 */
const fileBytesMax = (bytesMax: number): number => 4 * bytesMax + (16 << 20)

const noRoom = (message: string): UploadReply => ({ _tag: "NoRoom", message })

const onFailure = (cause: Cause.Cause<never>): UploadReply =>
  Cause.hasDies(cause)
    ? noRoom(`the leader cannot store the file (${messageOf(Cause.squash(cause))}); check its disk`)
    : { _tag: "Lost" }

/** Deletes all uploads of a database. A crash may have left some. */
export const removeUploads = (path: string): void =>
  orUndefined(() => rmSync(uploadFolder(path), { recursive: true, force: true }))

export class Uploads {
  readonly #parts: Parts
  readonly #files: Files
  readonly #open = new Map<string, Upload>()

  constructor(parts: Parts) {
    this.#parts = parts
    this.#files = new Files(parts.path, parts.isInThread, Effect.orDie)
  }

  #pathOf(id: string): string {
    return join(uploadFolder(this.#parts.path), id)
  }

  /**
   * Returns a refusal if `bytes` more would use up the disk space that the node reserves for its
   * log, its snapshots and commands that delete data.
   */
  #checkDisk(bytes: number): UploadReply | undefined {
    const { bavail, bsize } = statfsSync(dirname(this.#parts.path))
    const { heldBytes = 0, reserveBytes = 0 } = this.#parts.node.disk?.budget() ?? {}
    if (bytes <= bavail * bsize - heldBytes - reserveBytes) return undefined
    return noRoom(`the leader's disk has no room for ${byteSize(bytes)} of the file; free some space on every server`)
  }

  #expire(id: string, upload: Upload): Effect.Effect<unknown> {
    return Effect.suspend(() => {
      const leftMs = upload.usedAtMs + uploadIdleMs - this.#parts.now()
      return leftMs > 0 ? Effect.delay(this.#expire(id, upload), Math.ceil(leftMs)) : this.#remove(id)
    })
  }

  #remove(id: string): Effect.Effect<unknown> {
    return this.#open.delete(id)
      ? Effect.ignoreCause(this.#files.unlink(this.#pathOf(id), ["", "-wal", "-shm"]))
      : Effect.void
  }

  #begin(bytes: number): UploadReply {
    const { fork, now, path, usage } = this.#parts
    if (bytes > fileBytesMax(usage.bytesMax)) return { _tag: "OverLimit" }
    if (this.#open.size >= uploadsMax) {
      return noRoom(`the database is receiving ${uploadsMax} other imports; try again after them`)
    }
    const refusal = this.#checkDisk(bytes)
    if (refusal !== undefined) return refusal
    const id = randomUUID()
    const upload: Upload = { bytes, unsyncedBytes: 0, usedAtMs: now() }
    mkdirSync(uploadFolder(path), { recursive: true, mode: 0o700 })
    writeFileSync(this.#pathOf(id), "", { mode: 0o600 })
    this.#open.set(id, upload)
    fork(this.#expire(id, upload))
    return { _tag: "Accepted", id }
  }

  #write(id: string, upload: Upload, at: number, piece: Uint8Array): Effect.Effect<unknown> {
    return Effect.acquireUseRelease(
      Effect.sync(() => openSync(this.#pathOf(id), "r+")),
      (file) =>
        Effect.suspend(() => {
          writeAll(file, piece, at)
          upload.unsyncedBytes += piece.length
          if (upload.unsyncedBytes < unsyncedBytesMax) return Effect.void
          upload.unsyncedBytes = 0
          return this.#files.sync(file)
        }),
      (file) => Effect.sync(() => closeSync(file))
    )
  }

  #perform(command: UploadCommand): Effect.Effect<UploadReply> {
    if (command._tag === "Begin") return Effect.succeed(this.#begin(command.bytes))
    const { id } = command
    const accepted: UploadReply = { _tag: "Accepted", id }
    const upload = this.#open.get(id)
    if (upload === undefined) return Effect.succeed({ _tag: "Lost" })
    if (command._tag === "End") return Effect.as(this.#remove(id), accepted)
    const { at, piece } = command
    upload.usedAtMs = this.#parts.now()
    if (piece.length === 0) return Effect.succeed(accepted)
    const refusal: UploadReply | undefined = at + piece.length > upload.bytes
      ? { _tag: "OverLimit" }
      : this.#checkDisk(upload.bytes - at)
    if (refusal !== undefined) return Effect.as(this.#remove(id), refusal)
    // Delete the upload if a write fails, because a failed sync may have lost earlier pieces too.
    return Effect.as(Effect.onError(this.#write(id, upload, at, piece), () => this.#remove(id)), accepted)
  }

  /** Answers a command, at the latest when the term ends. */
  run(encoded: Uint8Array, answer: EarlyCommand["answer"]): void {
    const command = orUndefined(() => uploadCommands.decode(encoded))
    if (command === undefined) return answer(Exit.succeed(Reply.unreadable))
    const end = (exit: Exit.Exit<UploadReply>): void =>
      answer(Exit.succeed(uploadReplies.encode(Exit.isSuccess(exit) ? exit.value : onFailure(exit.cause))))
    const performed = Effect.suspend(() => this.#perform(command))
    this.#parts.fork(Effect.ignoreCause(Effect.onExit(performed, (exit) => Effect.sync(() => end(exit)))))
  }
}
