/** The rules and errors that all layers of the archive share. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { ArchiveError } from "../../services/Archive.ts"

export const failed = (message: string): ArchiveError => new ArchiveError({ reason: "Failed", message })

export const missing = (location: string, name: string): ArchiveError =>
  new ArchiveError({ reason: "Missing", message: `${location}/${name} does not exist` })

/** Returns true for the name of an object or a folder. Such a name can't lead out of the archive. */
export const isName = (name: string): boolean => name.split("/").every((part) => /^(?!\.\.?$)[\w.-]+$/.test(part))

export const checkName = (name: string): Effect.Effect<void, ArchiveError> =>
  isName(name) ? Effect.void : Effect.fail(
    failed(
      `${
        JSON.stringify(name)
      } is not a name in an archive. Use letters, digits, ".", "_" and "-", with "/" between folders`
    )
  )

/** Passes on the bytes of a new object. Fails if its name is invalid, or its size is not `sizeBytes`. */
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
