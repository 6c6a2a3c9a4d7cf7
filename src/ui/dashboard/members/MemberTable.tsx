/** The members with their roles, their progress and the changes that are possible. */
import type { VNode } from "preact"
import type { Member } from "../../../services/status/ServerStatus.ts"
import { Command } from "../parts/Command.tsx"
import { TableHead } from "../parts/TableHead.tsx"
import { type MemberChange, possibleChanges } from "./MemberChange.ts"
import { startCommand } from "./NewServer.ts"
import { progressOf } from "./Progress.ts"
import { joinTargets, type Members } from "./useSituation.ts"

const roles = { voter: "voter", joining: "gets the data, then votes", learner: "learner", leaving: "leaves" } as const

const labels = { lead: "Let it lead…", promote: "Make voter…", demote: "Make learner…", remove: "Remove…" } as const

const State = ({ member, situation }: { readonly member: Member; readonly situation: Members }): VNode => {
  const { share, text } = progressOf(member, situation)
  return (
    <>
      {text}
      {share === undefined ? null : <progress value={share} max={1} aria-label={`Data of ${member.id}`} />}
    </>
  )
}

const Row = ({ choose, member, situation }: {
  readonly member: Member
  readonly situation: Members
  readonly choose: (change: MemberChange) => void
}): VNode => {
  const { id, role, url } = member
  const { hasAnswered } = progressOf(member, situation)
  const mayBeNew = !hasAnswered && situation.silent.has(id) && url !== null &&
    (role === "joining" || role === "learner")
  const server = { id, url: url ?? "", becomes: role === "learner" ? "learner" : "voter" } as const
  return (
    <>
      <tr>
        <td>
          <strong>{id}</strong>
          {id === situation.leader ? <span class="badge">leads</span> : null}
          {id === situation.viewedFrom ? <span class="muted">this page</span> : null}
        </td>
        <td data-label="Role">{situation.spares.includes(id) ? "spare" : roles[role]}</td>
        <td data-label="Address">
          <code>{url ?? "unknown"}</code>
        </td>
        <td data-label="State">
          <State member={member} situation={situation} />
        </td>
        <td>
          <div class="actions">
            {possibleChanges(member, situation.leader).map((kind) => (
              <button
                key={kind}
                type="button"
                onClick={() => choose({ kind, id })}
              >
                {labels[kind]}
                <span class="hidden-label">{id}</span>
              </button>
            ))}
          </div>
        </td>
      </tr>
      {mayBeNew ?
        (
          <tr class="start">
            <td colSpan={5}>
              <p>If {id} is a new server, start it on its machine:</p>
              <Command text={startCommand(server, joinTargets(situation), situation.needs)} />
            </td>
          </tr>
        ) :
        null}
    </>
  )
}

export const MemberTable = ({ choose, situation }: {
  readonly situation: Members
  readonly choose: (change: MemberChange) => void
}): VNode => (
  <table class="stacks">
    <TableHead titles={["Server", "Role", "Address", "State"]} buttons="Changes" />
    <tbody>
      {situation.members.map((member) => <Row key={member.id} member={member} situation={situation} choose={choose} />)}
    </tbody>
  </table>
)
