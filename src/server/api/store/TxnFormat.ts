/**
 * Converts JSON in the format of `POST /v1/txn` into a transaction that a client of the store can
 * run.
 */
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import type * as Txn from "../../../layers/kv/client/Txn.ts"
import { describeSchemaError } from "../SchemaProblem.ts"
import * as SlicedJson from "./SlicedJson.ts"
import { parseTxn, type ResultJson, TxnJson } from "./TxnJson.ts"

/** A transaction whose results are JSON. */
export type JsonTxn = Txn.Txn<ReadonlyArray<ResultJson>, ReadonlyArray<ResultJson>>

const decode = Schema.decodeUnknownResult(TxnJson)

/** Returns the transaction, or a message that names the invalid property. */
export const parse = (json: unknown): Result.Result<JsonTxn, string> => {
  // Refuses unknown properties, because a misspelled condition would otherwise be ignored.
  const decoded = decode(json, { onExcessProperty: "error" })
  if (Result.isFailure(decoded)) return Result.fail(describeSchemaError(decoded.failure))
  const operation = parseTxn(decoded.success)
  return Result.succeed({
    operation: Result.succeed(operation),
    resultOf: (result) => {
      if (result._tag === "Ran") return JSON.parse([...SlicedJson.result(operation, result)].join(""))
      throw new Error(`the store answered ${result._tag} to a transaction`)
    }
  })
}
