/**
 * The SQL functions that a "brief" read may call. Such a read runs in the server's own thread, so
 * its cost must be small and predictable (`StatementCost.ts`).
 */
import { setOf } from "./Authorizer.ts"

export const linear = `
  -> ->> abs acos acosh asin asinh atan atan2 atanh ceil ceiling changes char coalesce concat
  concat_ws cos cosh current_date current_time current_timestamp date datetime degrees exp floor hex
  if ifnull iif json json_array json_array_length json_error_position json_extract json_insert
  json_object json_quote json_remove json_replace json_set json_type json_valid jsonb jsonb_array
  jsonb_extract jsonb_insert jsonb_object jsonb_remove jsonb_replace jsonb_set julianday
  last_insert_rowid length likelihood likely ln log log10 log2 lower max min mod nullif octet_length
  pi pow power quote radians random randomblob round sign sin sinh sqrt strftime substr substring
  subtype tan tanh time timediff trunc typeof unicode unistr unistr_quote unixepoch unlikely upper
  zeroblob`

/**
 * The functions whose time is linear in the size of their arguments. A name with `(1)` qualifies
 * only when it is called with one argument.
 */
export const linearFunctions = setOf(`${linear} trim(1) ltrim(1) rtrim(1) unhex(1)`)
