/** The prompt's forms of `drill` and `run`. The TUI runs them itself, and a shell has subcommands of its own. */

import { advice, suggestInShell } from '../../syntax/advice.js';
import { defineCommand } from './define-command.js';
import { screenOnly } from './screen.js';

/** The files in configs/drills. */
export const INCLUDED_DRILLS = {
  'leader-killed': { help: 'kill and restart the leader', effect: 'changes' },
  'follower-killed': { help: 'kill and restart a follower', effect: 'changes' },
  'leader-cut-off': { help: 'partition the leader from the other nodes', effect: 'changes' },
  'leader-cut-one-way': { help: "drop the leader's outgoing messages", effect: 'changes' },
  'leader-slow': { help: "delay the leader's messages until its work has moved", effect: 'changes' },
  'minority-paused': { help: "pause and resume the leader's process", effect: 'changes' },
  'rolling-restart': { help: 'restart every node, one at a time', effect: 'changes' },
  'member-replaced': { help: 'kill a node permanently, and replace it', effect: 'changes' },
  'cache-owner-cut-off': { help: 'partition the node whose cache owns a key', effect: 'changes' },
  'cache-owner-killed': { help: "kill the node that has a key's unflushed value", effect: 'changes' },
  'disk-full': { help: "fill the leader's disk", effect: 'changes' },
  'power-cut': { help: 'cut the power of all nodes', effect: 'changes' },
} as const;

/** The files in configs/batches that each stage one effect, and whose step names narrate it. */
export const INCLUDED_SCENES = {
  election: { help: 'a follower is refused while its leader is heard, and wins once it is silent', effect: 'reads' },
  'split-vote': { help: 'two candidates each vote for themselves, so their term has no leader', effect: 'reads' },
  'lost-entry': { help: "the next leader overwrites a stale leader's uncommitted entry", effect: 'reads' },
  snapshot: { help: 'a node that has missed compacted entries catches up from a snapshot', effect: 'reads' },
  membership: { help: 'a new node replaces a member through joint consensus', effect: 'reads' },
  deadlock: { help: 'two clients wait for each other, and the cluster refuses one', effect: 'reads' },
  locks: { help: "a fencing token stops the write of a lock's former holder", effect: 'reads' },
  work: { help: 'a message that is not acknowledged is redelivered', effect: 'reads' },
  cache: { help: 'a cache line passes through the MESI states', effect: 'reads' },
  files: { help: "a node catches up on files, and repairs a file's corrupt copy", effect: 'reads' },
} as const;

export const STEP_HELP = 'show the name of each step, and wait for Enter before running it';

const SET_FLAG = { name: 'set', kind: 'pairs', help: 'override a variable of the batch file (repeatable)' } as const;

const CANCEL_HELP = 'After one Ctrl-C, the `finally` steps still run; a second Ctrl-C skips them.';

export const BATCH_COMMANDS = {
  drill: defineCommand({
    ...screenOnly('drill', advice`in a shell, use ${suggestInShell('drill FILE')}`),
    arguments: [
      {
        name: 'file',
        kind: 'path',
        placeholder: 'name|file',
        help: 'a batch file that describes the faults, or the name of an included drill',
        choices: INCLUDED_DRILLS,
      },
    ],
    flags: [
      {
        name: 'here',
        kind: 'switch',
        help: "run on the TUI's cluster; empties the queue `drill` and deletes the key `drill`",
        effect: 'destroys',
      },
      SET_FLAG,
    ],
    effect: 'changes',
    help: 'inject faults under load, and check the guarantees',
    details: `The drill starts a temporary cluster. Until the drill ends, the screen shows that cluster, and your commands go to it. The drill's recording is saved in the current directory, and \`replay\` opens it.\n${CANCEL_HELP} Unless you press Ctrl-C twice, the drill also undoes its faults.`,
    examples: ['drill leader-killed', 'drill configs/drills/leader-cut-off.yaml --here'],
  }),
  run: defineCommand({
    ...screenOnly('run', advice`in a shell, use ${suggestInShell('run FILE')}`),
    arguments: [
      {
        name: 'file',
        kind: 'path',
        placeholder: 'name|file',
        help: 'a batch file (YAML, JSON, or plain text with one command per line), or the name of an included scene',
        choices: INCLUDED_SCENES,
      },
    ],
    flags: [{ name: 'step', kind: 'switch', help: STEP_HELP }, SET_FLAG],
    // In read-only mode, each step that changes something is rejected.
    effect: 'reads',
    help: 'run the commands in a batch file and check their replies',
    details: `The batch runs on the TUI's cluster. If the file's \`connect\` names another cluster, the TUI asks first. If the file has \`temp\`, the batch starts a temporary cluster, which the screen shows until the batch ends.\n${CANCEL_HELP}`,
    examples: ['run configs/batches/tour.yaml', 'run deadlock --step'],
  }),
} as const;
