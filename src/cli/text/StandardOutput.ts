/** Writes streams of bytes to standard output, no faster than their reader takes them. */
import * as Effect from "effect/Effect"
import * as Stdio from "effect/Stdio"
import * as Stream from "effect/Stream"

/**
 * Writes the stream. Returns false if a write has failed or the reading process, such as `head`,
 * has ended early. `OutputErrors.ts` reports failures when the command ends.
 */
export const write = Effect.fnUntraced(function*<E, R>(bytes: Stream.Stream<Uint8Array, E, R>) {
  const { stdout } = yield* Stdio.Stdio
  let isOpen = true
  const sink = stdout()
  yield* bytes.pipe(
    Stream.takeWhile(() => isOpen),
    Stream.mapEffect((chunk) =>
      Effect.catch(Stream.run(Stream.make(chunk), sink), () => Effect.sync(() => void (isOpen = false)))
    ),
    Stream.runDrain
  )
  return isOpen
})
