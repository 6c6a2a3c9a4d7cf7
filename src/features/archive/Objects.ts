/** Checks of object names and sizes, and errors, shared by the implementations of `Archive`. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import { type Archive, ArchiveError } from "./Archive.ts"

export const failed = (message: string): ArchiveError => new ArchiveError({ reason: "Failed", message })

export const missing = (location: string, name: string): ArchiveError =>
  new ArchiveError({ reason: "Missing", message: `${location}/${name} does not exist` })

/** Returns the path or URL of an object, for messages. */
export const locate = (archive: Archive["Service"], name: string): string =>
  archive.locate?.(name) ?? `${archive.location}/${name}`

/**
 * Returns true for a valid name of an object or a folder. A valid name has no `.` or `..` part, so
 * it can't refer to anything outside of the archive.
 */
export const isName = (name: string): boolean => name.split("/").every((part) => /^(?!\.\.?$)[\w.-]+$/.test(part))

export const checkName = (name: string): Effect.Effect<void, ArchiveError> =>
  isName(name) ? Effect.void : Effect.fail(
    failed(
      `${
        JSON.stringify(name)
      } is not a name in an archive. Use letters, digits, ".", "_" and "-", with "/" between folders`
    )
  )

/** Passes on the bytes of a new object. Fails if its name is invalid or its size is wrong. */
export const sized = <E>(
  name: string,
  sizeBytes: number,
  bytes: Stream.Stream<Uint8Array, E>
): Stream.Stream<Uint8Array, E | ArchiveError> =>
  Stream.unwrap(Effect.map(checkName(name), () => {
    let seen = 0
    const wrongSize = (): Effect.Effect<never, ArchiveError> =>
      Effect.fail(
        failed(
          `${name} was not stored, because it has ${
            seen > sizeBytes ? "more" : "fewer"
          } than the announced ${sizeBytes} bytes`
        )
      )
    return bytes.pipe(
      Stream.mapArrayEffect((pieces) => {
        for (const { length } of pieces) seen += length
        return seen > sizeBytes ? wrongSize() : Effect.succeed(pieces)
      }),
      Stream.concat(Stream.fromEffectDrain(Effect.suspend(() => seen === sizeBytes ? Effect.void : wrongSize())))
    )
  }))

/** Copies a stream of exactly `sizeBytes` into parts of `partBytes`. The last may be shorter. */
export const inParts = <E>(
  bytes: Stream.Stream<Uint8Array, E>,
  sizeBytes: number,
  partBytes: number
): Stream.Stream<Buffer<ArrayBuffer>, E> =>
  Stream.suspend(() => {
    let left = sizeBytes
    let part: Buffer<ArrayBuffer> | undefined
    let filled = 0
    function* add(piece: Uint8Array): Generator<Buffer<ArrayBuffer>> {
      for (let at = 0; at < piece.length;) {
        part ??= Buffer.allocUnsafe(Math.min(partBytes, left))
        const taken = piece.subarray(at, at + part.length - filled)
        part.set(taken, filled)
        at += taken.length
        filled += taken.length
        if (filled < part.length) return
        const full = part
        part = undefined
        left -= filled
        filled = 0
        yield full
      }
    }
    // Emit one part at a time, so that a large input chunk isn't copied into many parts at once.
    return Stream.flatMap(bytes, (piece) => Stream.fromIteratorSucceed(add(piece), 1))
  })
