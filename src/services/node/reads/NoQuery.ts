/**
 * The query of a read that asks for nothing. The state machine does not see this query. The empty
 * answer only shows that this server has applied everything that a read with the same consistency
 * must see.
 */
export const noQuery = new Uint8Array(0)
