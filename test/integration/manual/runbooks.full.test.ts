/** Runs the commands of the operating guides. */
import { defineRunbookTests } from '../../machines/runbooks/define-tests.js';
import { RUNBOOKS } from '../../machines/runbooks/runbooks.js';

defineRunbookTests(RUNBOOKS);
