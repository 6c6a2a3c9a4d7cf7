/** The user's state machines. A cluster without any has no panel. */
import type { VNode } from "preact"
import type { ClusterView } from "../../../server/ui/Protocol.ts"
import { byteSize } from "../../../services/text/Wording.ts"
import { machinesOf, versionText } from "../state/OwnMachines.ts"
import { linkTo } from "../state/Route.ts"
import { figure } from "./Numbers.ts"

export const Machines = ({ view }: { readonly view: ClusterView }): VNode | null => {
  const machines = machinesOf(view)
  return machines.length === 0 ? null : (
    <section class="panel machines" aria-label="State machines">
      <h2>State machines</h2>
      <table>
        <thead>
          <tr>
            <th scope="col">Name</th>
            <th scope="col">Version</th>
            <th scope="col">Size in the last snapshot</th>
            <th scope="col">Writes per second</th>
          </tr>
        </thead>
        <tbody>
          {machines.map((own) => {
            const { bytes, machine } = own
            const rate = view.machineRates?.find((one) => one.machine === machine)
            return (
              <tr key={machine}>
                <td>
                  <a href={linkTo("machines", machine)}>{machine ?? "(unnamed)"}</a>
                </td>
                <td>{versionText(view, own) ?? "–"}</td>
                <td>{bytes === undefined ? "not measured" : byteSize(bytes)}</td>
                <td>{rate === undefined ? "–" : figure(rate.writesPerSecond)}</td>
              </tr>
            )
          })}
        </tbody>
      </table>
    </section>
  )
}
