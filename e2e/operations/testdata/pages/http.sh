# A cluster of one machine. The page's setup starts its agent.
agent cluster init -client -advertise 127.0.0.1
echo 'namespace "default" { policy = "write" }' > first.hcl
