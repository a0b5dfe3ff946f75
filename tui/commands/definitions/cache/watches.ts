/** CLI commands for watches and service discovery. */
import type { KeyEvent } from '../../../../protocol/client/cache/watch-types.js';
import { isRefusal } from '../../../../protocol/client/session/long-running-calls.js';
import { type CommandCall, type CommandOutcome, runWithReceipt } from '../../../connection/command-call.js';
import { formatTableOrNone } from '../../../format/table.js';
import { AdviceError, advice, suggest } from '../../../syntax/advice.js';
import { defineCommand } from '../define-command.js';
import { followRows } from '../follow-rows.js';
import { KEY_ARGUMENT, VALUE_ARGUMENT } from './key-parameters.js';

const SYNCED_ROW = { key: null, kind: 'synced', value: null, version: null, initial: false } as const;

type KeyEventRow = ReturnType<typeof toKeyEventRow> | typeof SYNCED_ROW;

export const WATCH_COMMANDS = {
  watch: defineCommand({
    section: 'cache',
    arguments: [
      { ...KEY_ARGUMENT, help: 'the key to watch; with --prefix, the prefix (default: all keys)', optional: true },
    ],
    flags: [
      { name: 'prefix', kind: 'switch', help: 'watch all keys that start with <key>' },
      { name: 'synced', kind: 'switch', help: 'mark the end of the current values with an event of the kind synced' },
      { name: 'n', kind: 'count', help: 'stop after this many events (default: no limit; 20 in the TUI)' },
      { name: 'wait', kind: 'wait', help: 'stop after this time (default: no limit; 10s for one reply)' },
    ],
    effect: 'reads',
    returnsStoredData: true,
    returns: '[{key, kind, value, version, initial}]',
    help: 'follow the changes of a key, or of all keys with a prefix',
    details:
      'Prints the current values and then each change as one line of JSON, until Ctrl-C. With --json, in the TUI and in a batch file, the command instead returns the events as one reply. The watch continues after a failover. Rapid changes of one key can be coalesced into the latest change.\n`kind`: set, deleted or expired. With --synced, one event of the kind synced follows the current values; its key is null, and it counts towards --n.\n`version`: the version of the key, or null if the key no longer exists.\n`initial`: true for a value that the key had when the watch started. Such events count towards --n.',
    examples: ['watch city', 'watch services/ --prefix', 'watch city --n 2 --wait 1m'],
    tooManyArgumentsMessage: '`watch` takes one key. To watch several keys, pass their common prefix with --prefix',
    format: {
      description: 'one line of JSON per event, or a table for one reply',
      text: (rows: KeyEventRow[] | null) => (rows === null ? '' : formatTableOrNone(rows)),
    },
    async run({ arguments: { key = '' }, flags }, call): Promise<CommandOutcome<KeyEventRow[] | null>> {
      if (key === '' && !flags.prefix)
        throw new AdviceError(
          'USAGE',
          advice`missing the key to watch: to watch all keys, use ${suggest('watch --prefix')}`,
        );
      const cache = (await call.cluster()).cache();
      const { signal } = call.callOptions(undefined);
      const options = { timeout_ms: call.timeout_ms, onError: call.onError, ...(signal !== undefined && { signal }) };
      await using events = flags.prefix ? cache.watchPrefix(key, options) : cache.watch(key, options);
      await events.ready;
      const target = flags.prefix ? `the keys that start with ${key}` : `key ${key}`;
      const note = key.includes('*') ? ' (* is a literal character, not a wildcard)' : '';
      call.reportProgress(`watching ${key === '' ? 'all keys' : target}${note}`);
      const firstRows = flags.synced ? [...(await events.takeInitial()).map(toKeyEventRow), SYNCED_ROW] : [];
      return { result: await followRows<KeyEvent, KeyEventRow>(events, toKeyEventRow, flags, call, firstRows) };
    },
    canBlock: true,
  }),
  register: defineCommand({
    section: 'cache',
    arguments: [KEY_ARGUMENT, VALUE_ARGUMENT],
    flags: [{ name: 'wait', kind: 'wait', help: 'delete the key and stop after this time (default: no limit)' }],
    effect: 'changes',
    returns: '{key}',
    help: 'set an ephemeral key, and keep it until Ctrl-C',
    details:
      'The command keeps running, and deletes the key when it ends, unless another client has written the key since. If the process is killed, the key is deleted when the session expires. If the session expires while the command runs, the command sets the key again, as soon as no other client has it.\nIn the TUI or in a batch file, `write --ephemeral` returns immediately, and the key lasts as long as the session.',
    examples: ['register services/web-1 {port: 8080}', 'register maintenance true --wait 10m'],
    format: 'record',
    async run({ arguments: { key, value }, flags: { wait } }, call) {
      const { entry: registration, toOutcome } = await runWithReceipt(call, (options, cluster) =>
        cluster.cache().register(key, value, {
          ...options,
          // The command fails with a permanent error instead.
          onError: (error) => !isRefusal(error) && call.onError(error),
        }),
      );
      call.reportProgress(`registered key ${key} until this command ends`);
      call.onWait?.();
      await waitUntilCancelled(wait, registration.signal, call);
      registration.signal.throwIfAborted();
      // The command's signal may be aborted, and must not cancel the deletion.
      await registration.close({ timeout_ms: call.timeout_ms });
      return toOutcome({ key });
    },
    successText: ({ key }) => `the registration of key ${key} has ended`,
    printsSummary: true,
  }),
} as const;

function toKeyEventRow(event: KeyEvent) {
  const { key, kind } = event;
  const { value = null, version = null, initial = false } = event.kind === 'set' ? event : {};
  return { key, kind, value, version, initial };
}

/** Resolves when the command is cancelled, when `ended` is aborted, or after `wait_ms` if that is set. */
async function waitUntilCancelled(wait_ms: number | undefined, ended: AbortSignal, call: CommandCall): Promise<void> {
  let timer: NodeJS.Timeout | undefined;
  const elapsed = new Promise<void>((resolve) => {
    ended.addEventListener('abort', () => resolve());
    if (wait_ms !== undefined) timer = setTimeout(resolve, wait_ms);
  });
  await call.awaitOrCancel(elapsed, true).catch(() => {});
  clearTimeout(timer);
}
