// Runs all drills that ship with Concord. Prints their output and saves it as the report that tui/docs/drills.md cites.
import { spawn } from 'node:child_process';
import { createWriteStream, readdirSync } from 'node:fs';

const DIRECTORY = 'configs/drills';
const files = readdirSync(DIRECTORY).filter((name) => name.endsWith('.yaml'));
const args = [
  'dist/tui/main.js',
  'drill',
  '--recordings',
  DIRECTORY,
  ...files.map((name) => `${DIRECTORY}/${name}`),
  ...process.argv.slice(2),
];
const concord = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'] });
// Ctrl+C also reaches the drills, which clean up before they exit.
process.on('SIGINT', () => {});
concord.stdout.pipe(createWriteStream(`${DIRECTORY}/reports.txt`));
concord.stdout.pipe(process.stdout);
concord.on('close', (code) => {
  process.exitCode = code ?? 1;
});
