/** Turns a stream of Node into one of Effect. */
import * as Platform from "@effect/platform-node-shared/NodeStream"
import type { UnknownError } from "effect/Cause"
import type { Stream } from "effect/Stream"
import type { Readable } from "node:stream"

export const fromReadable: <A = Uint8Array, E = UnknownError>(options: {
  readonly evaluate: () => Readable
  readonly onError?: (error: unknown) => E
  readonly closeOnDone?: boolean
}) => Stream<A, E> = Platform.fromReadable
