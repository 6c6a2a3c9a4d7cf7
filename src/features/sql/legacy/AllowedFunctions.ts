/**
 * The SQL functions and modules that writes may use in logs up to feature level 3. Every server
 * runs the statements of such a log, and must get the same results. Every supported version of Node
 * has these functions and modules, and the lists never change.
 */

import { setOf } from "../engine/Authorizer.ts"
import { linear } from "../engine/BriefFunctions.ts"

export const sharedFunctions = setOf(`${linear}
  format glob instr like ltrim printf replace rtrim trim unhex
  json_array_insert json_patch json_pretty jsonb_array_insert jsonb_patch
  avg count group_concat median percentile percentile_cont percentile_disc string_agg sum total
  json_group_array json_group_object jsonb_group_array jsonb_group_object
  cume_dist dense_rank first_value lag last_value lead nth_value ntile percent_rank rank row_number
  bm25 fts5_get_locale fts5_insttoken fts5_locale highlight match snippet
  geopoly_area geopoly_bbox geopoly_blob geopoly_ccw geopoly_contains_point geopoly_group_bbox
  geopoly_json geopoly_overlap geopoly_regular geopoly_svg geopoly_within geopoly_xform`)

/**
 * Functions that are refused because their results differ between servers. Other functions whose
 * names begin with `sqlite_` are allowed, because `alter table` calls some of them.
 */
export const localFunctions = setOf(`
  sqlite_version sqlite_source_id sqlite_compileoption_get sqlite_compileoption_used sqlite_offset`)

/**
 * The modules of virtual tables that are allowed. fts3 and fts4 are not, because their work depends
 * on which commands share a transaction.
 */
export const sharedModules = setOf("fts5 fts5vocab rtree rtree_i32 geopoly")

/**
 * Tables that are refused, because their rows differ between servers, or because only some builds
 * of SQLite have them.
 */
export const localTables = setOf("dbstat sqlite_dbpage sqlite_stmt bytecode tables_used")
