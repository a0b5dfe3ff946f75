// Runs all drills that ship with Concord. Prints their output and saves it as the report that tui/docs/drills.md cites.
// `npm run drills -- leader-killed` runs only the named drills, and leaves the report unchanged. Other arguments are
// passed to `concord drill`.
import { spawn } from 'node:child_process';
import { createWriteStream, readdirSync } from 'node:fs';

const DIRECTORY = 'configs/drills';
const drills = readdirSync(DIRECTORY).flatMap((file) => /^(.*)\.yaml$/.exec(file)?.[1] ?? []);
const words = process.argv.slice(2);
const selected = words.filter((word) => drills.includes(word));
const args = [
  'dist/tui/main.js',
  'drill',
  '--recordings',
  DIRECTORY,
  ...(selected.length > 0 ? selected : drills).map((name) => `${DIRECTORY}/${name}.yaml`),
  ...words.filter((word) => !drills.includes(word)),
];
const concord = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'] });
// Ctrl+C also reaches the drills, which clean up before they exit.
process.on('SIGINT', () => {});
if (selected.length === 0) concord.stdout.pipe(createWriteStream(`${DIRECTORY}/reports.txt`));
concord.stdout.pipe(process.stdout);
concord.on('close', (code) => {
  process.exitCode = code ?? 1;
});
