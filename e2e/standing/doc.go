// Package standing tests standing jobs: schedules, triggers, backfills and notifications.
package standing
