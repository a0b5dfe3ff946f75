/** Runs the commands that a cache or a node sends for itself, for which no application call waits. */
import type { CommandSpec } from './calls/call.js';
import type { ClusterConnection } from './connection.js';

/** Runs a command with no timeout. `done` receives its result, or undefined if it failed. */
export function submitCommand(
  connection: ClusterConnection,
  group: string,
  command: Pick<CommandSpec, 'operation' | 'body' | 'mustRun' | 'order'>,
  done: (value: unknown) => void,
): void {
  let result: unknown;
  const toResult = ({ value }: { value: unknown }) => {
    result = value;
  };
  const task: CommandSpec = { ...command, name: '', fence: '', toResult };
  connection.lane(group).submitInternal(task, Number.POSITIVE_INFINITY, () => done(result));
}
