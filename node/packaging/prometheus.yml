# Scrape jobs for each way to install Meridian. Keep the one that you need.
#
# meridian-ca.pem holds the authorities of the public certificates. server_name must be in every such certificate, and
# those of `meridian init` have localhost. An admin listener on loopback speaks plain HTTP instead.
scrape_configs:
  # systemd or Compose.
  - job_name: meridian
    scheme: https
    tls_config: { ca_file: meridian-ca.pem, server_name: localhost }
    static_configs:
      - targets: ["us-east:7403", "eu-west:7403", "ap-south:7403"]

  # Kubernetes without the Prometheus Operator. In the community's chart, this job goes into extraScrapeConfigs.
  - job_name: meridian-kubernetes
    scheme: https
    tls_config: { ca_file: meridian-ca.pem, server_name: localhost }
    kubernetes_sd_configs:
      - role: pod
    relabel_configs:
      - source_labels: [__meta_kubernetes_pod_label_app_kubernetes_io_name, __meta_kubernetes_pod_container_port_name]
        regex: meridian(-edge)?;admin
        action: keep
      - { source_labels: [__meta_kubernetes_namespace], target_label: namespace }
      - { source_labels: [__meta_kubernetes_pod_name], target_label: pod }

  # The Terraform modules for AWS. Add an entry for each region, and allow ec2:DescribeInstances.
  - job_name: meridian-ec2
    scheme: https
    tls_config: { ca_file: meridian-ca.pem, server_name: localhost }
    ec2_sd_configs:
      - region: us-east-1
        port: 7403
        filters:
          - { name: "tag:Cluster", values: [acme] }
          - { name: instance-state-name, values: [running] }
    relabel_configs:
      - { source_labels: [__meta_ec2_instance_id], target_label: instance_id }
      - { source_labels: [__meta_ec2_availability_zone], target_label: availability_zone }
      - { source_labels: [__meta_ec2_tag_Role], regex: edge, action: drop }

  # Edges in AWS sign their own certificates.
  - job_name: meridian-ec2-edges
    scheme: https
    tls_config: { insecure_skip_verify: true }
    ec2_sd_configs:
      - region: us-east-1
        port: 7403
        filters:
          - { name: "tag:Cluster", values: [acme] }
          - { name: "tag:Role", values: [edge] }
          - { name: instance-state-name, values: [running] }
