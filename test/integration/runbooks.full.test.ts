/** Runs the operating guides that `runbooks.ci.test.ts` leaves out. */
import { BACKUP } from '../machines/runbooks/backup.js';
import { defineRunbookTests } from '../machines/runbooks/define-tests.js';
import { RUNBOOKS } from '../machines/runbooks/runbooks.js';

defineRunbookTests(RUNBOOKS.filter((runbook) => runbook !== BACKUP));
