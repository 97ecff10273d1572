#!/usr/bin/env bash
# LedgerMQ as it was at the commit BEFORE, from version 0.4.0 on: its brokers, and its client.
# usage: BEFORE=COMMIT before.sh ROW…     rows: those of ledgermq.sh
exec env IS_BEFORE=yes "$(dirname "$0")/ledgermq.sh" "$@"
