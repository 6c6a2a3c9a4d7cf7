/** The tests share these functions with the published contract. */
export { idOf, readLatest, receive, save, sent, streamOf, textOf } from "../../src/testing/contracts/SnapshotCalls.ts"
