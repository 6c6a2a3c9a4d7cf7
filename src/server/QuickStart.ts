/**
 * Speeds up the start of a server with SQL databases. The snapshot of such a server holds all pages
 * of the databases, and can be large. So the server avoids reading the whole snapshot just to
 * verify it.
 */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type { Verifying } from "../layers/storage/SnapshotBlocks.ts"
import { StorageError } from "../services/Storage.ts"

const isDamagedSnapshot = (error: unknown): boolean =>
  error instanceof StorageError && error.path.endsWith(".snapshot")
  && (error.reason === "Corrupt" || error.reason === "Failed")

/**
 * Returns the server that `make` creates, with its storage and its state machines.
 *
 * The first attempt verifies blocks of the snapshot only as it reads them. If it finds damage, the
 * machines already hold a part of the state. So the second attempt builds them again, and verifies
 * each snapshot as a whole before it chooses one.
 */
export const layer = <A, E, R>(
  { databases = [] }: { readonly databases?: ReadonlyArray<unknown> | undefined },
  make: (verifying: Verifying) => Layer.Layer<A, E, R>
): Layer.Layer<A, E, R> =>
  databases.length === 0 ? make("Whole") : Layer.catch(
    make("Blocks"),
    (error) =>
      isDamagedSnapshot(error) ? make("BlocksAfterWhole") : Layer.effectContext<A, E, never>(Effect.fail(error))
  )
