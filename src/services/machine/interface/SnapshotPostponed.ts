import { SnapshotFailed } from "../../errors/RaftErrors.ts"

/**
 * A machine dies with this while it writes a snapshot, if the obstacle is temporary and the machine
 * will remove it by itself.
 */
export class SnapshotPostponed extends SnapshotFailed {}
