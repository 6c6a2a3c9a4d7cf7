/**
 * Gives a server's libSQL routes access to its SQL databases, and lets a planned stop wait for the
 * transactions of libSQL clients.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type { LocalDatabase } from "../../features/sql/server/reads/LocalDatabase.ts"

export class LocalSql extends Context.Service<LocalSql, {
  readonly databases: ReadonlyMap<string, LocalDatabase>
  /**
   * Waits for the open transactions of libSQL streams before a planned stop. The libSQL routes set
   * this field when their code is loaded.
   */
  drain: Effect.Effect<void>
}>()("titan/LocalSql") {}

export const layer = (databases: ReadonlyMap<string, LocalDatabase>): Layer.Layer<LocalSql> =>
  Layer.fresh(Layer.sync(LocalSql, () => ({ databases, drain: Effect.void })))
