import { SnapshotFailed } from "../../errors/RaftErrors.ts"

/**
 * The defect with which a machine aborts a snapshot because of a temporary obstacle that the
 * machine will remove by itself.
 */
export class SnapshotPostponed extends SnapshotFailed {}
