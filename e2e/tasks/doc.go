// Package tasks tests tasks on each driver: their setup, secrets, workers, failures and kills, and the commands that stop or retry them.
package tasks
