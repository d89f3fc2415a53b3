# Runs a script for every pair of a state and a park.
# See the pairs:  agent input preview FILE

job "cross" {
  input "states" {
    source = "states" # a folder beside this file
  }
  input "parks" {
    source = "parks"
  }

  # The first over is the outermost: all pairs of the first state come first.
  # union, join and group are written in the same way.
  split {
    cross {
      over "states" {
        glob = "/*"
      }
      over "parks" {
        glob = "/*"
      }
    }
  }

  # A task sees one state and one park.
  shell = "echo states/* parks/*"
}
