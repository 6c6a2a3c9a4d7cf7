import { SnapshotFailed } from "../../errors/RaftErrors.ts"

/**
 * The defect with which a machine fails a snapshot's content for a cause that the machine will
 * remove by itself.
 */
export class SnapshotPostponed extends SnapshotFailed {}
